package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// maxReportedProcesses is how many processes a message names.
const maxReportedProcesses = 3

// processesUsing describes the host processes that keep a mount point busy, such as "process 4711 (tail)", or returns "".
func processesUsing(point string) string {
	inside := func(link string) bool {
		target, err := os.Readlink(link)
		return err == nil && (target == point || strings.HasPrefix(target, point+"/"))
	}
	processes, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return "" // the pattern is a constant and valid
	}
	var found []string
	for _, dir := range processes {
		if len(found) == maxReportedProcesses {
			break
		}
		links, _ := filepath.Glob(dir + "/fd/*") // the process may have exited
		if slices.ContainsFunc(append(links, dir+"/cwd", dir+"/root", dir+"/exe"), inside) {
			name, _ := readlimit.File(dir+"/comm", readlimit.CommandLineBytes)
			found = append(found, fmt.Sprintf("process %s (%s)", filepath.Base(dir), strings.TrimSpace(string(name))))
		}
	}
	return strings.Join(found, ", ")
}
