<?php
// Sends orders so that each becomes one order, whatever is lost on the way. Needs PHP 8.1 and no extension.
//
//     SHOP_KEY=osk_... php order_client.php http://127.0.0.1:8080 intents < order.json
//
// A run writes down the order that it reads, and then sends all that is not done yet, also of earlier runs. Every order has a
// `channel` (your shop) and an `externalOrderId` (your id of the order): the service makes one order of the two, for ever.

const TIMEOUT = 10; // seconds for one try: longer than the service may wait (5 s)
define('BUDGET', (float) ($_SERVER['SHOP_BUDGET'] ?? 60)); // seconds for one order in one run; the next run goes on

/** Writes the order down under a new key. A shop does this in the transaction that stores the purchase. */
function remember(string $folder, string $order): void
{
    $intent = $folder . '/' . bin2hex(random_bytes(16));
    $file = fopen("$intent.new", 'w');
    if (!$file || fwrite($file, $order) !== strlen($order) || !fsync($file)) {
        throw new RuntimeException('the order could not be written down, and was not sent');
    }
    rename("$intent.new", "$intent.json");
}

/** Sends once. Returns the status, the answer and the pause that the service asks for; 0 is "no clear answer". */
function attempt(string $url, string $key, string $order): array
{
    $headers = ['Authorization: Bearer ' . getenv('SHOP_KEY'), 'Content-Type: application/json', "Idempotency-Key: $key"];
    $options = ['method' => 'POST', 'header' => $headers, 'content' => $order, 'timeout' => TIMEOUT,
        'ignore_errors' => true, 'follow_location' => 0];
    $text = @file_get_contents("$url/v1/orders", false, stream_context_create(['http' => $options]));
    if ($text === false) {
        return [0, [], 0];
    }
    $answer = json_decode($text, true) ?? []; // a page of a proxy is no answer of the service
    $status = (int) explode(' ', $http_response_header[0])[1];
    $pauses = preg_filter('/^retry-after: *(\d+)$/i', '$1', $http_response_header);
    $isOurs = isset($answer['links']) || isset($answer['error']);
    $inProgress = ($answer['error'] ?? '') === 'IdempotencyKeyInProgress'; // a 409 to retry, unlike a conflict
    $isClear = $isOurs && $status < 500 && !in_array($status, [408, 429]) && !$inProgress;
    return [$isClear ? $status : 0, $answer, (int) reset($pauses)];
}

/** Sends an order until the answer is clear: always the same key, always the same bytes. Says what became of it. */
function send(string $url, string $intent): string
{
    $key = basename($intent, '.json');
    $end = microtime(true) + BUDGET;
    for ($longest = 0.5; ; $longest = min($longest * 2, 30)) {
        [$status, $answer, $asked] = attempt($url, $key, file_get_contents($intent));
        if ($status) {
            break;
        }
        $pause = max($asked, $longest * mt_rand() / mt_getrandmax());
        if (microtime(true) + $pause > $end) {
            return 'waits for the next run: no clear answer yet';
        }
        usleep((int) ($pause * 1_000_000));
    }
    if ($status === 401 || $status === 403) {
        return "waits for a valid API key: {$answer['error']}";
    }
    file_put_contents(dirname($intent) . "/$key.answer", json_encode($answer));
    unlink($intent);
    // Of these two the order is there already, made under another key or long ago.
    if ($status < 300 || in_array($answer['error'], ['DuplicateOrder', 'IdempotencyKeyExpired'])) {
        return $answer['links']['order'] ?? $answer['links']['self'] ?? $answer['links']['operation'];
    }
    // Anything else is refused for good. Correct the order: that is a new intent, with a new key.
    return "refused: {$answer['error']}: {$answer['message']}";
}

[, $url, $folder] = $argv;
is_dir($folder) || mkdir($folder);
$purchase = trim(stream_get_contents(STDIN));
if ($purchase !== '') {
    remember($folder, $purchase);
}
foreach (glob("$folder/*.json") as $intent) {
    $became = send($url, $intent);
    echo basename($intent, '.json'), " $became\n";
}
