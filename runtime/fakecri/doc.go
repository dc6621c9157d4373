// Package fakecri is an in-memory CRI v1 server, for tests and for cmd/fakecri.
//
// It emulates containerd's name reservation, states, attempts, exit codes and reasons, pod IPs, graceful stops, events and images.
// Unless [Options.Programs] overrides it, a container's command runs in a small interpreter. The interpreter supports sleep, true,
// false, echo, cat, ls, touch, rm, test, date, env, hostname, top, hold (simulates memory usage), oom, and `sh -c` with sequences, &&
// and ||, exit, trap, wait, background sleep and loops. An unknown command fails to start, with exit code 128 and the reason StartError.
//
// Signals behave as for a real PID 1: a program without a trap ignores SIGTERM, unless the pod shares its PID
// namespace. A trap is deferred during a foreground sleep, and interrupts `wait`.
//
// The server uses only package time as its clock and never blocks while holding a mutex, so it works under
// testing/synctest with [Server.Bufconn].
//
// Exec, Attach and PortForward use containerd's streaming library on a loopback port, so they do not work under
// synctest. Programs can read client input (read, cat, stty size) and listen on pod ports ([Process.Listen], or nc -ll
// -p PORT -e cat). httpd -f -p PORT -h DIR serves a container's files, and wget -qO- URL fetches them within the pod.
//
// A [Fault] makes calls fail, hang or take effect late. [Server.Crash], [Server.Resume], [Server.Reboot] and
// [Server.Wipe] simulate runtime and node failures.
//
// [Options.Flavor] selects the containerd version. Package conformance tests the fake against both versions.
package fakecri
