<?php
// An example client that creates each order exactly once, despite lost responses. Needs PHP 8.1 and no extension.
//
//     SHOP_KEY=osk_... php order_client.php http://127.0.0.1:8080 intents < order.json
//
// Each run persists the order from standard input, then sends all pending orders. Give every order a
// `channel` (your shop) and an `externalOrderId` (your order id): the pair prevents duplicates even after the key expires.
// The exit code is 1 if an order was rejected, is a duplicate or is still pending.

const TIMEOUT = 10; // seconds per attempt: above the service's wait limit (5 s)
define('BUDGET', (float) ($_SERVER['SHOP_BUDGET'] ?? 60)); // seconds per order and run; the next run continues
// The order itself is wrong. An expired key without a link to an order stands for an earlier rejection.
const REJECTED = ['InvalidRequest', 'MalformedRequest', 'IdempotencyKeyExpired'];

/** Persists the order under a new idempotency key. In a shop, do this in the transaction that stores the purchase. */
function remember(string $folder, string $order): void
{
    $intent = $folder . '/' . bin2hex(random_bytes(16));
    $file = fopen("$intent.new", 'w');
    if (!$file || fwrite($file, $order) !== strlen($order) || !fsync($file)) {
        throw new RuntimeException('the order could not be persisted, and was not sent');
    }
    rename("$intent.new", "$intent.json");
}

/** Makes one attempt. Returns the status (0: outcome unknown), the body and the Retry-After delay. */
function attempt(string $url, string $key, string $order): array
{
    $headers = ['Authorization: Bearer ' . getenv('SHOP_KEY'), 'Content-Type: application/json', "Idempotency-Key: $key"];
    $options = ['method' => 'POST', 'header' => $headers, 'content' => $order, 'timeout' => TIMEOUT,
        'ignore_errors' => true, 'follow_location' => 0];
    $endpoint = rtrim($url, '/') . '/v1/orders';
    $text = @file_get_contents($endpoint, false, stream_context_create(['http' => $options]));
    if ($text === false) {
        error_log('no response: ' . (error_get_last()['message'] ?? $endpoint));
        return [0, [], 0];
    }
    $reply = json_decode($text, true) ?? []; // such as a proxy's error page
    $status = (int) explode(' ', $http_response_header[0])[1];
    $pauses = preg_filter('/^retry-after: *(\d+)$/i', '$1', $http_response_header);
    if (!isset($reply['links']) && !isset($reply['error'])) {
        error_log("$status from $endpoint is not the order service's response");
        return [0, [], (int) reset($pauses)];
    }
    $inProgress = ($reply['error'] ?? '') === 'IdempotencyKeyInProgress'; // a 409 to retry, unlike a conflict
    $isCreated = in_array($status, [200, 201]) && isset($reply['links']);
    $isClientError = $status >= 400 && $status < 500 && !in_array($status, [408, 429]) && !$inProgress;
    return [$isCreated || $isClientError ? $status : 0, $reply, (int) reset($pauses)];
}

/** Retries with the same key and payload until the outcome is known. Returns whether it was created, and a summary. */
function send(string $url, string $intent): array
{
    $key = basename($intent, '.json');
    $end = microtime(true) + BUDGET;
    $previousError = '';
    for ($longest = 0.5; ; $longest = min($longest * 2, 30)) {
        [$status, $reply, $wait] = attempt($url, $key, file_get_contents($intent));
        $error = $reply['error'] ?? '';
        // A body that was cut off on its way is malformed too, so that error counts only if it repeats.
        if ($status && ($error !== 'MalformedRequest' || $error === $previousError)) {
            break;
        }
        $previousError = $error;
        $pause = max($wait, $longest * mt_rand() / mt_getrandmax());
        if (microtime(true) + $pause > $end) {
            return [false, 'pending: outcome unknown, the next run retries'];
        }
        usleep((int) ($pause * 1_000_000));
    }
    $stem = dirname($intent) . "/$key";
    file_put_contents("$stem.response", json_encode($reply));
    $link = $reply['links']['order'] ?? $reply['links']['self'] ?? null;
    if ($link && ($status < 300 || $error === 'IdempotencyKeyExpired')) {
        unlink($intent);
        return [true, $link];
    }
    if ($error === 'DuplicateOrder') {
        rename($intent, "$stem.duplicate");
        return [false, "duplicate: $link already exists, and this payload was not applied"];
    }
    if (in_array($error, REJECTED, true)) {
        rename($intent, "$stem.rejected");
        return [false, "rejected: $error: {$reply['message']}"];
    }
    // Any other error, such as a wrong URL or API key, is no verdict on the order. Keep it.
    return [false, "pending: $status from $url: " . ($reply['detail'] ?? 'check the URL')];
}

[, $url, $folder] = $argv;
is_dir($folder) || mkdir($folder);
$purchase = trim(stream_get_contents(STDIN));
if ($purchase !== '') {
    remember($folder, $purchase);
}
$exitCode = 0;
foreach (glob("$folder/*.json") as $intent) {
    [$isCreated, $summary] = send($url, $intent);
    echo basename($intent, '.json'), " $summary\n";
    if (!$isCreated) {
        $exitCode = 1;
    }
}
exit($exitCode);
