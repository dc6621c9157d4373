// Command vulncheck runs govulncheck, and fails if the code reaches a vulnerability that is not exempt. govulncheck itself has no
// exemptions.
//
//	vulncheck GOVULNCHECK [ARGUMENT...]
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// exemptions says why each of these reports does not concern nodelet. The reports name no package and no fixed version, so they
// match every call into k8s.io/kubernetes.
func exemptions() map[string]string {
	return map[string]string{
		"GO-2025-3521": "the kubelet's gitRepo volume can read other repositories on the node; " +
			"nodelet rejects gitRepo volumes, and does not link that plug-in",
		"GO-2025-3547": "a control plane may delete the NetworkPolicies of a namespace before its pods; " +
			"nodelet does not link the namespace controller",
	}
}

// message is one value of govulncheck's JSON stream.
type message struct {
	Config struct {
		ScanLevel string `json:"scan_level"`
	} `json:"config"`
	Finding struct {
		ID string `json:"osv"`
		// Trace begins at the vulnerable code.
		Trace []frame `json:"trace"`
	} `json:"finding"`
}

type frame struct {
	Package string `json:"package"`
	// Function is empty if the vulnerable module or package is a dependency, but no vulnerable function is called.
	Function string `json:"function"`
}

func main() {
	if err := run(context.Background(), os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) == 0 {
		return errors.New("usage: vulncheck GOVULNCHECK [ARGUMENT...]")
	}
	// In this format, findings do not affect the exit status.
	cmd := exec.CommandContext(ctx, args[0], append([]string{"-format=json"}, args[1:]...)...)
	cmd.Stderr = os.Stderr
	stream, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("govulncheck has failed: %w", err)
	}
	reached, err := reachedVulnerabilities(stream)
	if err != nil {
		return fmt.Errorf("cannot read the output of govulncheck: %w", err)
	}
	var failed []string
	for _, id := range slices.Sorted(maps.Keys(reached)) {
		if reason, isExempt := exemptions()[id]; isExempt {
			fmt.Fprintf(out, "%s is exempt: %s\n", id, reason)
			continue
		}
		fmt.Fprintf(out, "%s affects %s in %s: see https://pkg.go.dev/vuln/%[1]s\n", id, reached[id].Function, reached[id].Package)
		failed = append(failed, id)
	}
	if len(failed) > 0 {
		return fmt.Errorf("the code reaches %s; for the calls and the fixed versions, run %s",
			strings.Join(failed, ", "), strings.Join(args, " "))
	}
	return nil
}

// reachedVulnerabilities returns a vulnerable function that the code calls, for the ID of each report that has such a function.
func reachedVulnerabilities(stream []byte) (map[string]frame, error) {
	reached, scannedCalls := map[string]frame{}, false
	decoder := json.NewDecoder(bytes.NewReader(stream))
	for {
		var m message
		if err := decoder.Decode(&m); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		scannedCalls = scannedCalls || m.Config.ScanLevel == "symbol"
		if trace := m.Finding.Trace; len(trace) > 0 && trace[0].Function != "" {
			reached[m.Finding.ID] = trace[0]
		}
	}
	if !scannedCalls {
		return nil, errors.New("it reports no scan of function calls")
	}
	return reached, nil
}
