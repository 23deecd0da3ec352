# What docs/deployment.md promises, checked on the server that it set up. Run there by test-server.sh.

set -eux
cd /var/lib/order-service

# Waits for a minute until a command succeeds. An alert takes a scrape and an evaluation, 15 seconds each.
eventually() {
    for _ in $(seq 120); do
        if "$@"; then return 0; fi
        sleep 0.5
    done
    return 1
}

# The order is there once, in the database that was restored and in the one before, and nobody else can read the settings.
before=$(su - postgres -c 'psql -At --list' | grep -o '^orders_before_[0-9]*')
for database in orders "$before"; do
    [ "$(su - postgres -c "psql -At --dbname=$database --command='SELECT count(*) FROM orders'")" = 1 ]
done
[ "$(stat --format='%a %U %G' /etc/order-service/env)" = '640 root order-service' ]
dpkg-query --showformat='${Version}' --show order-service | grep '+next$'
ls /usr/share/man/man1/order-service.1.gz /usr/share/bash-completion/completions/order-service
ls /usr/share/doc/order-service/docs/runbook.md /usr/share/doc/order-service/grafana-dashboard.json

# All that was started runs, and the service may do little else.
systemctl is-active order-service nginx nftables postgresql prometheus order-service-backup.timer
systemd-analyze verify order-service.service order-service-backup.service order-service-backup.timer
systemd-analyze security --no-pager --threshold=20 order-service >/dev/null

# nginx logs into the journal, which has a size, and into no file.
journalctl --identifier=nginx --output=cat | grep -E '^127.0.0.1 201 [0-9.]+ [0-9a-f]{32}$'
[ ! -s /var/log/nginx/access.log ]

# nginx takes only the groups of TLS that are cheap for it.
hello() { openssl s_client -connect 127.0.0.1:443 -groups "$1" </dev/null >/dev/null 2>&1; }
hello X25519
hello P-256
if hello ffdhe8192 || hello P-384; then exit 1; fi

eventually sh /root/healthy.sh
up() { curl -s 'http://127.0.0.1:9090/api/v1/query?query=up\{job="order-service"\}' | grep -q '"1"\]'; }
eventually up
curl -s http://127.0.0.1:9090/api/v1/rules | grep -q OrdersCircuitOpen

# A failed backup and a failing /readyz each raise an alert, which clears with its cause.
alerts() { curl -s http://127.0.0.1:9090/api/v1/alerts | grep -q "$1"; }
is_quiet() { ! alerts "$1"; }
is_ready() { curl -s 'http://127.0.0.1:9090/api/v1/query?query=probe_success' | grep -q '"1"\]'; }
eventually is_ready
is_quiet OrdersBackupFailed
# The guides have just stopped the service, which leaves this alert pending until the next evaluation.
eventually is_quiet OrdersNotReady
systemctl stop postgresql
if systemctl start order-service-backup; then exit 1; fi
eventually alerts OrdersBackupFailed
eventually alerts OrdersNotReady
systemctl start postgresql
systemctl start order-service-backup
eventually is_quiet OrdersBackupFailed
eventually is_quiet OrdersNotReady

# Two servers on one PostgreSQL. One is taken back and upgraded, the other keeps the version before. Meanwhile a shop sends its
# orders through nginx, and each again to the other server: whichever server responds, it is one order.
dpkg-deb --extract /root/order-service_current.deb /srv/other
systemd-run --unit=other --uid=order-service --working-directory=/var/lib/order-service \
    --setenv=ORDERS_BIND=127.0.0.1:8081 --setenv=ORDERS_METRICS_BIND= /srv/other/usr/bin/order-service serve
sed -i 's/^    server 127.0.0.1:8080\(.*\)/&\n    server 127.0.0.1:8081\1/' /etc/nginx/sites-enabled/order-service
grep -q 8081 /etc/nginx/sites-enabled/order-service
systemctl reload nginx
key=$(runuser -u order-service -- order-service key add --tenant acme-test --client second-shop --scopes orders:write)
order() {
    curl --fail --silent --retry 60 --retry-all-errors --retry-delay 1 --write-out '\n' "$1/v1/orders" \
        --cacert /etc/ssl/orders.example.pem --resolve orders.example:443:127.0.0.1 \
        -H "Authorization: Bearer $key" -H "Idempotency-Key: $2" -H 'Content-Type: application/json' \
        -d '{"customerId":"cus_123","items":[{"sku":"ABC","qty":2}],"currency":"EUR"}'
}
sell() {
    while [ -e /run/open ]; do
        sold=$((${sold:-0} + 1))
        order https://orders.example "$sold" >>/root/responses
        order http://127.0.0.1:8081 "$sold" >>/root/responses
    done
}
sold_more() { [ "$(wc -l </root/responses)" -gt "$(($1 + 20))" ]; }
touch /run/open /root/responses
(set +x; sell) &
for package in order-service_current.deb new/order-service_next.deb; do
    apt-get install -y --allow-downgrades "/root/$package"
    eventually sh /root/healthy.sh
    eventually sold_more "$(wc -l </root/responses)"
done
rm /run/open
wait $!
systemctl stop other
sold=$(sort -u /root/responses | wc -l)
[ "$(wc -l </root/responses)" = $((2 * sold)) ]
[ "$(su - postgres -c "psql -At --dbname=orders --command='SELECT count(*) FROM orders'")" = $((1 + sold)) ]

# The firewall throttles only unlisted clients. Each of its three rules counts dropped packets.
dropped() { nft list chain inet orders clients | sed -n 's/.* counter packets \([0-9]*\) .*/\1/p' | sed 's/^[1-9].*/some/' | xargs; }
crowd() {
    curl --silent --interface "$1" --parallel --parallel-immediate --parallel-max 300 --output /dev/null 'http://127.0.0.1/?[1-600]'
}
upload() {
    [ "$(head -c 1000000 /dev/zero | curl --silent --interface "$1" --insecure --output /dev/null --write-out '%{http_code}' \
        https://127.0.0.1/v1/orders -H "Authorization: Bearer $key" -H 'Idempotency-Key: large' --json @-)" = 400 ]
}
hold() { prlimit --nofile=2000 bash -c 'for _ in {1..1100}; do exec {open}<>/dev/tcp/::1/80 || exit; done'; }
nft 'add element inet orders own4 { 127.0.0.77 }; add element inet orders own6 { ::1 }'
crowd 127.0.0.77
upload 127.0.0.77
hold
[ "$(dropped)" = '0 0 0' ]
upload 127.0.0.66
[ "$(dropped)" = '0 0 some' ]
crowd 127.0.0.66
[ "$(dropped)" = 'some 0 some' ]
nft 'delete element inet orders own6 { ::1 }'
if hold; then exit 1; fi
[ "$(dropped)" = 'some some some' ]

# A bad setting stops the start, and the log says which.
echo ORDERS_POOLSIZE=9 >>/etc/order-service/env
if systemctl restart order-service; then exit 1; fi
journalctl -u order-service | grep 'ORDERS_POOLSIZE is not a setting'
sed -i '/^ORDERS_POOLSIZE/d; /^DATABASE_URL/d' /etc/order-service/env

# Without PostgreSQL: a delivered order in a file, and a copy of it.
systemctl restart order-service
sh /root/smoke.sh http://127.0.0.1:8080 runuser -u order-service -- order-service

# Neither systemd nor one backup takes all copies that look old, and the link leads to the new one whatever the names say.
copies=/var/backups/order-service
for year in 2001 2002 2003 2004 2999; do touch -d "$year-01-01" "$copies/${year}0101T000000Z.db"; done
systemd-tmpfiles --clean
systemctl start order-service-backup
[ "$(echo "$copies"/200*)" = "$copies/20040101T000000Z.db" ]
head -c 15 "$copies/latest" | grep 'SQLite format 3'

systemctl stop order-service
apt-get purge -y order-service
