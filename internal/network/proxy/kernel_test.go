package proxy

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/network/services"
	"nodelet.dev/nodelet/internal/test/needs"
)

func sampleText() string {
	tx := knftables.NewFake(knftables.IPv4Family, "nodelet").NewTransaction()
	states, n := sampleTable()
	write(tx, states, n)
	return tx.String()
}

func TestSampleHasEveryKindOfRule(t *testing.T) {
	_, n := sampleTable()
	for field, value := range reflect.ValueOf(n.access).Fields() {
		require.Equal(t, field.Name == "SkipReversePathCheck", value.IsZero(), field.Name)
	}
	sample := sampleText()
	for _, rule := range optionalRules() {
		require.Contains(t, sample, rule)
	}
	golden, err := os.ReadFile("testdata/rules")
	require.NoError(t, err)
	rules := regexp.MustCompile(`(?m)^add rule ip nodelet \S+ (.*)$`).FindAllStringSubmatch(string(golden), -1)
	require.NotEmpty(t, rules)
	keyword, sampleWords := regexp.MustCompile(`^[a-z]+$`), strings.Fields(sample)
	for _, rule := range rules {
		for word := range strings.FieldsSeq(rule[1]) {
			if keyword.MatchString(word) {
				require.Contains(t, sampleWords, word, rule[1])
			}
		}
	}
}

// pickyNFT refuses the transactions that contain a text.
type pickyNFT struct {
	knftables.Interface
	refuses string
}

func (p pickyNFT) Check(_ context.Context, tx *knftables.Transaction) error {
	if strings.Contains(tx.String(), p.refuses) {
		return errors.New("refused")
	}
	return nil
}

func TestOnlyARefusalOmitsAnOptionalRule(t *testing.T) {
	failure := errors.New("failed")
	for name, tt := range map[string]struct {
		refuses string
		loads   []error
		omitted []string
	}{
		"the kernel lacks nft_socket":  {"socket", []error{failure, nil}, []string{ruleHostKeepsPort}},
		"it also lacks something else": {"socket", []error{failure, failure}, nil},
		"another rule is the cause":    {"jhash", []error{failure}, nil},
		"nft fails for a moment":       {"table", []error{failure}, nil},
		"nft is slow":                  {"socket", []error{errNFTTimeout}, nil},
	} {
		table, calls := &Table{nft: pickyNFT{knftables.NewFake(knftables.IPv4Family, "nodelet"), tt.refuses}}, 0
		err := table.loadSupported(t.Context(), nil, topology{}, func(context.Context, []services.State, topology) error {
			calls++
			return tt.loads[min(calls, len(tt.loads))-1]
		})
		require.Len(t, tt.loads, calls, name)
		require.ErrorIs(t, err, tt.loads[calls-1], name)
		require.Equal(t, tt.omitted, table.refused, name)
	}
}

// withoutExpression puts an nft on the PATH that refuses an expression, as a kernel without its module does.
func withoutExpression(t *testing.T, expression string) {
	t.Helper()
	nft, err := exec.LookPath("nft")
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nft"), []byte(`#!/bin/sh
input=$(cat)
case $input in *" `+expression+`"*) echo 'Error: Could not process rule: No such file or directory' >&2; exit 1;; esac
echo "$input" | `+nft+` "$@"
`), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestRealServicesWorkWithoutNFTSocket(t *testing.T) {
	needs.Isolation(t)
	l := newTestNetwork(t)
	withoutExpression(t, "socket")
	l.serve(l.a.ns, "a", "tcp", 8080)
	l.serve(l.b.ns, "b", "tcp", 8080)
	table := NewTable("nodelet")
	list := []services.Service{service(corev1.ServicePort{Protocol: corev1.ProtocolTCP, Port: 80, TargetPort: intstr.FromInt32(8080)})}
	for _, p := range []services.Pod{podAt("a", l.a.ip), podAt("b", l.b.ip)} {
		require.NoError(t, table.Apply(t.Context(), services.Resolve(list, []services.Pod{p}, table.Listening())))
		require.Regexp(t, "^"+p.Name+" ", l.request(l.client.ns, "192.0.2.1:80"))
		require.Regexp(t, "^"+p.Name+" ", l.request(l.c.ns, "10.96.0.10:80"))
	}
	l.serve(l.node, "host", "tcp", 80)
	require.NoError(t, table.Apply(t.Context(), services.Resolve(list, []services.Pod{podAt("a", l.a.ip)}, table.Listening())))
	require.Regexp(t, "^host ", l.request(l.client.ns, "192.0.2.1:80"))
}

func TestRealTryRules(t *testing.T) {
	needs.Isolation(t)
	for missing, tt := range map[string]struct{ withServices, works, hostKeepsPorts bool }{
		"nothing": {true, true, true},
		"socket":  {true, true, false},
		"fib":     {withServices: true},
		"numgen":  {withServices: true},
		"jhash":   {false, true, true},
		"reject":  {},
	} {
		t.Run(missing, func(t *testing.T) {
			newTestNetwork(t)
			withoutExpression(t, missing)
			hostKeepsPorts, err := TryRules(t.Context(), tt.withServices)
			if tt.works {
				require.NoError(t, err)
				require.Equal(t, tt.hostKeepsPorts, hostKeepsPorts)
			} else {
				require.ErrorContains(t, err, "Could not process rule")
			}
			tables, err := exec.CommandContext(t.Context(), "nft", "list", "tables").Output()
			require.NoError(t, err)
			require.Empty(t, tables)
		})
	}
}
