package hostnet

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

const (
	// listenersMax limits the sockets that are read from one table.
	listenersMax = 1 << 16
	// stateListen is TCP_LISTEN as the kernel prints it.
	stateListen = "0A"
)

// TCPListeners returns the addresses of the listening TCP sockets in the network namespace of a process.
func TCPListeners(pid int) (all []netip.AddrPort, _ error) {
	for _, table := range []string{"tcp", "tcp6"} {
		f, err := os.Open(fmt.Sprintf("/proc/%d/net/%s", pid, table))
		if table == "tcp6" && errors.Is(err, fs.ErrNotExist) { // IPv6 is disabled
			break
		} else if err != nil {
			return nil, err
		}
		addresses, err := readListeners(f)
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, fmt.Errorf("cannot read %s: %w", f.Name(), err)
		}
		all = append(all, addresses...)
	}
	return all, nil
}

// readListeners reads the beginning of a socket table. The kernel lists the listening sockets first, so the connections of a busy
// server are not read, as they would be by the library procfs.
func readListeners(table io.Reader) (addresses []netip.AddrPort, _ error) {
	lines := bufio.NewScanner(table)
	lines.Scan() // the header
	for len(addresses) < listenersMax && lines.Scan() {
		columns := strings.Fields(lines.Text()) // index, local address, remote address, state, ...
		if len(columns) < 4 || columns[3] != stateListen {
			break
		}
		address, ok := parseSocketAddress(columns[1])
		if !ok {
			return nil, fmt.Errorf("%.50q is not the address of a socket", columns[1])
		}
		addresses = append(addresses, address)
	}
	return addresses, lines.Err()
}

// parseSocketAddress parses an address such as 0100007F:1F90. The IP address consists of 32-bit words in the host's byte order.
func parseSocketAddress(text string) (_ netip.AddrPort, ok bool) {
	const wordDigits = 8
	words, portText, _ := strings.Cut(text, ":")
	var raw []byte
	for ; len(words) >= wordDigits; words = words[wordDigits:] {
		word, err := strconv.ParseUint(words[:wordDigits], 16, 32)
		if err != nil {
			return netip.AddrPort{}, false
		}
		raw = binary.NativeEndian.AppendUint32(raw, uint32(word))
	}
	ip, isIP := netip.AddrFromSlice(raw)
	port, err := strconv.ParseUint(portText, 16, 16)
	return netip.AddrPortFrom(ip.Unmap(), uint16(port)), isIP && words == "" && err == nil
}
