package release

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyAReturnRunsNoHook(t *testing.T) {
	n := newNode()
	for i, step := range [][2]string{{"a", ""}, {"b", "2"}, {"a", "0"}, {"b", "4"}, {"c", "5"}, {"a", "0"}} {
		hooks := n.deliver(map[string]string{"/m": chart(step[0])})
		require.Equal(t, step[1], strings.TrimPrefix(hooks, "job/backup@"), "release %d", i+1)
	}
}

func TestNewValuesOfAHookAreAnUpgrade(t *testing.T) {
	n := newNode()
	version := func(sql string) map[string]string {
		migration := strings.Replace(hook("Job", "migrate", "pre-upgrade"), "image: task", "image: task, envFrom: [{configMapRef: {name: sql}}]", 1)
		return map[string]string{"/m": web("a") + migration + "{apiVersion: v1, kind: ConfigMap, metadata: {name: sql}, data: {v: " + sql + "}}"}
	}
	require.Empty(t, n.deliver(version("a")))
	require.Equal(t, "job/migrate@2", n.deliver(version("b")))
}

func TestChangedHookRunsWithTheOthers(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/m": chart("a") + hook("Job", "migrate-1", "post-upgrade")})
	require.Equal(t, "job/backup@2 job/migrate-2@2", n.deliver(map[string]string{"/m": chart("a") + hook("Job", "migrate-2", "post-upgrade")}))
}
