-- What wrk sends, and which responses it expects. Arguments:
--   create FIRST LIMIT    new orders, numbered from FIRST on, each under a key of its own; LIMIT of them, or no end
--   trickle FIRST PAUSE   the same, but each connection pauses for PAUSE milliseconds before each order
--   replay FIRST LAST     these orders again
--   read PATH...          these paths in turn
--   poll PATH...          the same, each after a random pause
-- At the end it prints: requests, unexpected responses, microseconds of the run, and of the latencies the median and the 99th percentile.

local ORDER = [[{"channel":"web","externalOrderId":"NUMBER","customerId":"cus_NUMBER","currency":"EUR",
"items":[{"sku":"COFFEE-1KG","name":"Coffee beans","qty":1,"unitPrice":"20.00"},{"sku":"MUG-01","name":"Mug","qty":2,"unitPrice":"9.00"}]}]]

local function post(number)
    -- The multiplication scatters the keys over the index, as random ones are.
    wrk.headers["Idempotency-Key"] = ("%08x-4b6d-4c1e-9a70-%012d"):format(number * 2654435761 % 2 ^ 32, number)
    return wrk.format("POST", "/v1/orders", nil, (ORDER:gsub("NUMBER", ("%09d"):format(number))))
end

local sent, answered, limit, expected = 0, 0, math.huge, {}
wrong = 0

local requests = {}

function requests.create(first, most)
    limit, expected = tonumber(most) or limit, { status = 201, replayed = "false" }
    -- wrk makes the first request once more than it sends it, to look at it.
    sent = first - 2
    return function()
        sent = sent + 1
        return post(sent)
    end
end

function requests.trickle(first, pause)
    function delay() return tonumber(pause) end
    return requests.create(first)
end

function requests.replay(first, last)
    expected = { status = 201, replayed = "true" }
    return function() return post(math.random(first, last)) end
end

function requests.read(...)
    local paths = { ... }
    expected = { status = 200 }
    return function()
        sent = sent + 1
        return wrk.format("GET", paths[sent % #paths + 1])
    end
end

-- A tenant gets 429 above 256 requests that arrive at once, so the polls begin over ten seconds.
function requests.poll(...)
    function delay() return math.random(10000) end
    return requests.read(...)
end

function init(arguments)
    wrk.headers["Content-Type"] = "application/json"
    request = requests[arguments[1]](unpack(arguments, 2))
end

function response(status, headers)
    if status ~= expected.status or headers["idempotent-replayed"] ~= expected.replayed then wrong = wrong + 1 end
    answered = answered + 1
    if answered == limit then wrk.thread:stop() end
end

-- What follows runs in a Lua of its own, which sees the thread from outside.
local thread

function setup(one) thread = one end

function done(summary, latency)
    local errors = summary.errors
    local lost = errors.connect + errors.read + errors.write + errors.timeout
    print("result", summary.requests, thread:get("wrong") + lost, summary.duration, latency:percentile(50), latency:percentile(99))
end
