package hostnet

import (
	"errors"
	"fmt"

	"github.com/prometheus/procfs"
)

// TCPCounters returns two counters of the network namespace of a process: the outgoing connections that have not failed, and the
// segments that were sent with data or to close a connection.
func TCPCounters(pid int) (opened, segments int64, _ error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return 0, 0, err
	}
	snmp, snmpErr := process.Snmp()
	netstat, netstatErr := process.Netstat()
	if err := errors.Join(snmpErr, netstatErr); err != nil {
		return 0, 0, err
	}
	if snmp.ActiveOpens == nil || snmp.AttemptFails == nil || netstat.EmbryonicRsts == nil || netstat.TCPOrigDataSent == nil {
		return 0, 0, fmt.Errorf("the kernel has no TCP counters for process %d", pid)
	}
	// AttemptFails includes the incoming handshakes that a client has reset, as the health check of a load balancer may do.
	failed := *snmp.AttemptFails - *netstat.EmbryonicRsts
	return int64(*snmp.ActiveOpens - failed), int64(*netstat.TCPOrigDataSent), nil
}
