package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyExemptAndUnreachedFindingsPass(t *testing.T) {
	const config = `{"config": {"scan_level": "symbol"}}`
	finding := func(id, function string) string {
		return fmt.Sprintf(`{"finding": {"osv": %q, "trace": [{"package": "k8s.io/kubernetes/pkg/a", "function": %q}]}}`, id, function)
	}
	exempt := config + finding("GO-2025-3521", "init") + finding("GO-2025-3547", "init")
	for name, tt := range map[string]struct {
		stream           string
		exitCode         int
		wantOut, wantErr string
	}{
		"no finding": {stream: config},
		"exempt":     {stream: exempt, wantOut: "GO-2025-3547 is exempt: "},
		"not called": {stream: config + finding("GO-2099-0001", "")},
		"called": {
			stream:  exempt + finding("GO-2099-0001", "Parse") + finding("GO-2099-0001", ""),
			wantOut: "GO-2099-0001 affects Parse in k8s.io/kubernetes/pkg/a", wantErr: "the code reaches GO-2099-0001;",
		},
		"failed scan":      {stream: exempt, exitCode: 1, wantErr: "govulncheck has failed"},
		"no output":        {wantErr: "no scan of function calls"},
		"scan of modules":  {stream: `{"config": {"scan_level": "module"}}`, wantErr: "no scan of function calls"},
		"truncated output": {stream: exempt + `{"finding":`, wantErr: "unexpected EOF"},
	} {
		t.Run(name, func(t *testing.T) {
			scanner := filepath.Join(t.TempDir(), "govulncheck")
			require.NoError(t, os.WriteFile(scanner, fmt.Appendf(nil, "#!/bin/sh\necho '%s'\nexit %d\n", tt.stream, tt.exitCode), 0o755))
			var out strings.Builder
			err := run(t.Context(), []string{scanner, "./..."}, &out)
			if tt.wantErr == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, tt.wantErr)
			}
			require.Contains(t, out.String(), tt.wantOut)
		})
	}
}
