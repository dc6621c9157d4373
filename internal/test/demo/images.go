package main

import "fmt"

// pageURL is where a container reaches the web server of its pod. The simulated servers listen on the host's loopback
// interface, so the port is one that other programs rarely take.
const pageURL = "http://127.0.0.1:18080"

// tourImages returns the command of each image of the tour. BusyBox runs these scripts, or the fake runtime interprets them.
func tourImages() map[string]string {
	const (
		server  = `echo "%s" > /tmp/index.html && exec httpd -f -p 18080 -h /tmp`
		monitor = `trap 'exit 0' TERM; while true; do echo -n "monitor %d sees: "; wget -qO- %s || echo nothing; sleep 2 & wait; done`
	)
	return map[string]string{
		"demo.local/web:1":     fmt.Sprintf(server, page(1)),
		"demo.local/web:2":     fmt.Sprintf(server, page(2)),
		"demo.local/web:3":     `echo "version 3 has a bug" >&2; exit 1`,
		"demo.local/monitor:1": fmt.Sprintf(monitor, 1, pageURL),
		"demo.local/monitor:2": fmt.Sprintf(monitor, 2, pageURL),
		"demo.local/idle:1":    `trap 'exit 0' TERM; sleep infinity & wait`,
	}
}

// page is what a version of the web server serves.
func page(version int) string { return fmt.Sprintf("Hello from version %d", version) }
