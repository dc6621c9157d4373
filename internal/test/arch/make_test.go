package arch

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/needs"
)

func TestMakeChecksGoVersion(t *testing.T) {
	needs.Program(t, "make", "make")
	for script, accepted := range map[string]bool{
		"echo go1.19.8": false, "echo go1.9": false, "echo broken >&2; exit 1": false, "echo go1.100.0": true, "echo go1.99rc1": true,
	} {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(dir+"/go", []byte("#!/bin/sh\n"+script), 0o755))
		cmd := exec.CommandContext(t.Context(), "make", "-n", "vet")
		cmd.Dir, cmd.Env = "../../..", []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
		out, err := cmd.CombinedOutput()
		require.Equal(t, accepted, err == nil, "%s: %s", script, out)
		if !accepted {
			require.Regexp(t, `^Makefile.* Go 1\.\S+ or later must be in PATH.*\n$`, string(out))
		}
	}
}

func TestReadmeNamesGoVersion(t *testing.T) {
	module, err := os.ReadFile("../../../go.mod")
	require.NoError(t, err)
	readme, err := os.ReadFile("../../../README.md")
	require.NoError(t, err)
	version := regexp.MustCompile(`(?m)^go (.*)`).FindStringSubmatch(string(module))[1]
	require.Contains(t, string(readme), "Go "+version+" or later")
}

// runWithReleaseScript runs shell commands in an empty directory. Their $0 is .ci/release.
func runWithReleaseScript(t *testing.T, commands string) {
	t.Helper()
	needs.Program(t, "make", "make")
	needs.Program(t, "git", "git")
	script, err := filepath.Abs("../../../.ci/release")
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), "bash", "-euxc", commands, script)
	cmd.Dir, cmd.Env = t.TempDir(), []string{"PATH=" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestReleaseTestsResume(t *testing.T) {
	runWithReleaseScript(t, `
		git init -q; echo bin >.gitignore; mkdir bin
		printf 'a b c:\n\tprintf $@$(RUN) >>bin/ran; test ! -e bin/$@.fails\nedit:\n\ttouch edited.go\n' >Makefile
		git add .; git -c user.name=test -c user.email=test@example.invalid commit -qm first
		# expect EXIT-CODE TARGETS-THAT-RUN
		expect() { : >bin/ran; code=0; "$0" bin a b c || code=$?; [ "$code $(<bin/ran)" = "$1 $2" ]; }

		touch bin/b.fails; RUN=filter expect 1 abc
		rm bin/b.fails; expect 0 b
		touch README.md; expect 0 ''
		touch new.go; expect 0 abc
		git add .; expect 0 ''
		: >bin/ran; "$0" bin a 'a RUN=1' 'a RUN=1'; [ "$(<bin/ran)" = a1 ]
		if "$0" bin edit; then exit 1; fi`)
}

func TestReleaseTestsKeepTheirSeedUntilTheCodeChanges(t *testing.T) {
	runWithReleaseScript(t, `
		git init -q; echo bin >.gitignore; mkdir bin
		printf 'sim:\n\t@echo $(SEED) >bin/used; false\n' >Makefile
		attempt() { "$0" bin sim >bin/console || true; seed=$(<bin/used); grep "SEED=$seed " bin/console; }

		attempt; first=$seed
		SEED=1 attempt; [ "$seed" = "$first" ]
		touch new.go; attempt; [ "$seed" != "$first" ]`)
}
