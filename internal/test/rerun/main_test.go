package main

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

// sample counts its runs in the file "runs", and fails as $FAULT says.
const sample = `package sample

import ("os"; "testing")

var fault = os.Getenv("FAULT")

func TestMain(m *testing.M) {
	if m.Run() != 0 || fault == "main" { os.Exit(1) }
}

func TestSample(t *testing.T) {
	runs, _ := os.ReadFile("runs")
	os.WriteFile("runs", append(runs, 'x'), 0o600)
	t.Run("a (b) <c>", func(t *testing.T) {
		switch {
		case fault == "always": t.Fail()
		case fault == "skip" && len(runs) > 0: t.Skip()
		case fault == "main" || len(runs) > 0:
		case fault == "race": t.Error("child process:\nWARNING: DATA RACE")
		case fault == "panic": panic("once")
		case fault == "exit": t.Run("before", (*testing.T).Fail); os.Exit(1)
		case fault == "many": for range 9 { t.Run("", (*testing.T).Fail) }
		default: t.Fail()
		}
	})
}
`

func TestOnlyFlakyTestsPass(t *testing.T) {
	needs.Build(t)
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("go.mod", []byte("module sample\ngo 1.24\n"), 0o600))
	require.NoError(t, os.WriteFile("sample_test.go", []byte(sample), 0o600))
	for _, c := range []struct {
		fault, err string
		runs       int
	}{
		{fault: "flaky", runs: 2},
		{fault: "always", runs: 2, err: "did not pass its rerun"},
		{fault: "skip", runs: 2, err: "did not pass its rerun"},
		{fault: "race", runs: 1, err: "DATA RACE"},
		{fault: "panic", runs: 1, err: "panic: once"},
		{fault: "exit", runs: 1, err: "crashed"},
		{fault: "main", runs: 1, err: "outside a test"},
		{fault: "many", runs: 1, err: "9 tests failed"},
	} {
		t.Run(c.fault, func(t *testing.T) {
			t.Setenv("FAULT", c.fault)
			require.NoError(t, os.RemoveAll("runs"))
			log, err := exec.Command("go", "test", "-json", "-vet=off", ".").Output()
			require.Error(t, err)
			require.NoError(t, os.WriteFile("log", log, 0o600))

			err = run(t.Context(), []string{"log", "-vet=off"})
			if c.err == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.err)
			}
			runs, err := os.ReadFile("runs")
			require.NoError(t, err)
			require.Len(t, runs, c.runs)
		})
	}
}
