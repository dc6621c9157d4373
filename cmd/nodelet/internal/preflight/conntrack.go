package preflight

import (
	"fmt"
	"strconv"

	"nodelet.dev/nodelet/internal/network/reach"
)

const (
	checkConntrack = "conntrack"
	// crowdedPercent is below 100, because entries expire all the time in a table that overflows.
	crowdedPercent = 90
)

// connectionTable is the size of the kernel's conntrack table. The limit is zero if there is none, or if conntrack is not loaded.
type connectionTable struct{ count, limit int64 }

func readConnectionTable(m Machine) connectionTable {
	read := func(name string) int64 {
		n, _ := strconv.ParseInt(m.readFile("/proc/sys/net/netfilter/"+name), 10, 64) // 0 if it is missing
		return n
	}
	return connectionTable{count: read("nf_conntrack_count"), limit: read("nf_conntrack_max")}
}

func (t connectionTable) isCrowded() bool {
	return t.limit > 0 && t.count*100 >= t.limit*crowdedPercent
}

func (t connectionTable) usage() string {
	return fmt.Sprintf("the connection table has %d of %d entries", t.count, t.limit)
}

// fix starts from the count too, which exceeds a limit that was lowered.
func (t connectionTable) fix() string {
	return fmt.Sprintf("sysctl -w net.netfilter.nf_conntrack_max=%d # to keep this after a reboot, see nodelet help services",
		2*max(t.count, t.limit))
}

func (t connectionTable) check() []Result {
	switch {
	case t.limit == 0:
		return nil
	case t.isCrowded():
		return []Result{warn(checkConntrack, t.fix(), "%s: the kernel drops new connections while it is full", t.usage())}
	}
	return []Result{ok(checkConntrack, "%s", t.usage())}
}

// explainBlocked names the cause of lost packets. A full table drops packets on every path, so a firewall is blamed only if the table
// has room; setup would otherwise open a firewall that blocks nothing.
func explainBlocked(report reach.Report, table connectionTable, readFirewalls func() firewalls) Result {
	if !table.isCrowded() {
		return blockedResult(report, readFirewalls())
	}
	return Result{
		Name: checkTraffic, Status: blockedStatus(report), Fix: table.fix(),
		Message: table.usage() + ", and packets are lost " + describePaths(report.Blocked),
	}
}
