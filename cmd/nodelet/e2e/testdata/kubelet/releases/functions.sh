version=$(cat /etc/version)
echo "version $version" > /tmp/index.html
# A named pipe is writable on a read-only mount. A writable hostPath would prevent the surge pod.
report() { echo "$1" > /test/events; }
is_new() { [ "$version" = 2 ]; }
# pause SECONDS ends early once the row has its results.
pause() { for _ in $(seq "$1"); do [ -e /test/done ] || sleep 1; done; }
# By default, a server outlives SIGTERM for long enough that kube-proxy can remove it first.
on_stop() { pause 4; }
idle() { trap 'on_stop; exit' TERM; report started; sleep 9999 & wait; }
# serve [DIRECTORY [PORT]]
serve() { httpd -h "${1:-/tmp}" -p "${2:-80}"; idle; }
migrate() { trap 'report interrupted; exit 1' TERM; sleep "$1" & wait; }
add_route() { ip route add 203.0.113.0/24 dev lo || { report crashed; exit 1; }; }
take_lock() { mkdir /dev/shm/lock || { report crashed; exit 1; }; }
initialize() { cp /test/origin /site/index.html; report initialized; }
# checkpoint waits while the test sends a request to the Service. The pause lets the Service's rules catch up with the pod's state.
checkpoint() { pause 4; report checkpoint; until [ -e /test/continue ] || [ -e /test/done ]; do sleep 1; done; }
# run_job needs 25 seconds to stop. It also ends by itself within its grace period, in case SIGTERM preceded the trap.
run_job() { trap : TERM; report started; pause 40 & wait; pause 25; report stopped; }
