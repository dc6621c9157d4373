// Package systemd talks to the service manager and to logind.
//
// [Notifier] sends sd_notify messages and feeds the watchdog; without a socket it does nothing.
// [ShutdownWatcher] holds a delay lock until the agent has stopped its pods. It keeps retrying a missing
// bus or logind, which may only be late at boot.
package systemd
