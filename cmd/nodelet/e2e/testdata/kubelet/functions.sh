exec 2>&1
show() { for file; do echo "$file: $(cat "$file" 2>/dev/null || echo missing)"; done; }
list() { echo "$1:" $(ls "$1"); }
modes() { stat -L -c '%n %A %u:%g' "$@"; }
write() { if touch "$1" 2>/dev/null; then echo "$1 is writable"; else echo "$1 is not writable"; fi; }
status() { grep -E "^($1):" /proc/self/status | xargs; }
await() { until [ -e "$1" ]; do sleep 1; done; }
# The volume's writer removes the old content after the switch, and only that would detach a mount.
await_edit() {
	echo "waiting for the edit"
	until grep -q 2 "$1" && [ "$(ls -d "${1%/*}"/..2* | wc -l)" = 1 ]; do sleep 1; done
	while [ -L "${1%/*}/only-in-1" ]; do sleep 1; done # the link of a removed key can briefly outlast the old content
}
# request prints the first HTTP request to a port, with its headers sorted.
request() {
	nc -l -p "$1" -e sh -c 'while read -r line && [ ${#line} -gt 1 ]; do echo "$line"; done > /tmp/request'
	tr -d '\r' < /tmp/request | sed "s/$(hostname -i)/POD/; s|nodelet/.*|nodelet/X|" | sort
}
