package volumes

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestHostsTextHasServicesAfterThePodsOwnLines(t *testing.T) {
	const services = "10.96.0.2\tdb.shop\tdb\n10.96.0.3\tweb\n10.96.0.4\tcache\n"
	const withoutOwnNames = servicesBegin + "10.96.0.2\tdb.shop\n10.96.0.4\tcache\n" + servicesEnd
	m := Mounter{Manager: New(Options{Root: t.TempDir()}), ClusterDomain: "cluster.local"}
	m.ServiceHosts = func(string) string { return services }
	textFor := func(policy corev1.DNSPolicy, hostNetwork bool) string {
		text, err := m.hostsText(&corev1.Pod{Namespace: "shop", Name: "web", Spec: corev1.PodSpec{
			Subdomain: "front", HostAliases: []corev1.HostAlias{{IP: "192.0.2.9", Hostnames: []string{"DB"}}},
			DNSPolicy: policy, HostNetwork: hostNetwork,
		}}, []string{"192.0.2.1"})
		require.NoError(t, err)
		return text()
	}
	own := textFor(corev1.DNSNone, false)
	require.Contains(t, own, "192.0.2.1\tweb.front.shop.svc.cluster.local\tweb\n")
	require.True(t, strings.HasSuffix(own, "192.0.2.9\tDB\n"), own)
	require.Equal(t, own, textFor(corev1.DNSDefault, false))
	require.Equal(t, own+"\n"+withoutOwnNames, textFor(corev1.DNSClusterFirst, false))
	require.Contains(t, textFor(corev1.DNSClusterFirst, true), "\tdb.shop\n")
	require.NotContains(t, textFor(corev1.DNSDefault, true), "db.shop")
}

func TestUpdateReplacesOnlyTheBlockOfServices(t *testing.T) {
	const (
		own      = "10.88.0.2\tmx.example.com mail\n"
		appended = "192.0.2.9 storage # not db\n"
		old      = servicesBegin + "10.96.0.1\told\n" + servicesEnd
		current  = servicesBegin + "10.96.0.2\tdb\n" + servicesEnd
	)
	for name, c := range map[string]struct {
		file, want string
		policy     corev1.DNSPolicy
	}{
		"edits around the block":            {file: own + old + appended, want: own + current + appended},
		"empty block of an earlier version": {file: own + servicesEnd + appended, want: own + current + appended},
		"same comment in the node's file":   {file: own + servicesBegin + appended + old, want: own + servicesBegin + appended + current},
		"removed markers":                   {file: own + appended, want: own + appended},
		"block of an earlier version":       {file: own + old + appended, want: own + appended, policy: corev1.DNSNone},
	} {
		p := &corev1.Pod{Spec: corev1.PodSpec{DNSPolicy: c.policy}}
		require.Equal(t, c.want, withServicesReplaced(c.file, p, "10.96.0.2\tdb\tmail\tstorage\n"), name)
	}
}

func FuzzHostsUpdate(f *testing.F) {
	f.Add("127.0.0.1 localhost\n", "192.0.2.9 db # comment")
	f.Add("\n"+servicesBegin, servicesEnd)
	f.Fuzz(func(t *testing.T, before, after string) {
		before = strings.ReplaceAll(before, "#", "") + "\n"
		updated := withServicesReplaced(before+servicesBegin+"10.96.0.1\told\n"+servicesEnd+after, &corev1.Pod{}, "10.96.0.2\tdb\n")
		require.Contains(t, []string{
			before + servicesBegin + servicesEnd + after, before + servicesBegin + "10.96.0.2\tdb\n" + servicesEnd + after,
		}, updated)
		require.Equal(t, updated, withServicesReplaced(updated, &corev1.Pod{}, "10.96.0.2\tdb\n"))
	})
}

func TestHostsOrderDiffersBetweenPods(t *testing.T) {
	const own, a, b = "10.1.0.1\tdb-0.db\n", "10.1.0.1\tdb\n", "10.1.0.2\tdb\n"
	seen := map[string]bool{}
	for i := range 20 {
		seen[shuffleHosts(own+a+b, types.UID(strconv.Itoa(i)))] = true
	}
	require.Equal(t, map[string]bool{own + a + b: true, own + b + a: true}, seen)
}

func TestPodWithPort53GetsNoNamesOfServices(t *testing.T) {
	const own, services = "10.88.0.2\tdns\n", "10.96.0.2\tnas\n"
	const withBlock = own + servicesBegin + services + servicesEnd
	declaring := func(port corev1.ContainerPort) []corev1.Container {
		return []corev1.Container{{}, {Ports: []corev1.ContainerPort{{ContainerPort: 80}, port}}}
	}
	for name, c := range map[string]struct {
		spec corev1.PodSpec
		want string
	}{
		"container port": {corev1.PodSpec{Containers: declaring(corev1.ContainerPort{ContainerPort: 53})}, own},
		"host port":      {corev1.PodSpec{Containers: declaring(corev1.ContainerPort{ContainerPort: 1053, HostPort: 53})}, own},
		"sidecar":        {corev1.PodSpec{InitContainers: declaring(corev1.ContainerPort{ContainerPort: 53})}, own},
		"other port":     {corev1.PodSpec{Containers: declaring(corev1.ContainerPort{ContainerPort: 5353})}, withBlock},
	} {
		require.Equal(t, c.want, withServicesReplaced(withBlock, &corev1.Pod{Spec: c.spec}, services), name)
	}
}
