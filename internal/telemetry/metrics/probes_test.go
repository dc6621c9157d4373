package metrics_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/telemetry/metrics"
)

type podSet map[types.UID]bool

func (k podSet) has(uid types.UID) bool { return k[uid] }

func webProbe(uid types.UID, kind string) metrics.Probe {
	return metrics.Probe{Namespace: "shop", Pod: "web", Container: "main", UID: uid, Type: kind}
}

// scrapeFamilies returns the families of a scrape by name.
func scrapeFamilies(t *testing.T, p *metrics.Probes) map[string]*dto.MetricFamily {
	t.Helper()
	w := httptest.NewRecorder()
	p.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics/probes", http.NoBody))
	require.Equal(t, http.StatusOK, w.Code)
	parser := expfmt.NewTextParser(model.LegacyValidation)
	found, err := parser.TextToMetricFamilies(w.Body)
	require.NoError(t, err)
	return found
}

// lines formats the series of prober_probe_total.
func lines(found map[string]*dto.MetricFamily) []string {
	var out []string
	for _, m := range found["prober_probe_total"].GetMetric() {
		var labels []string
		for _, l := range m.GetLabel() {
			labels = append(labels, l.GetName()+"="+l.GetValue())
		}
		slices.Sort(labels)
		out = append(out, fmt.Sprint(strings.Join(labels, " "), " ", m.GetCounter().GetValue()))
	}
	slices.Sort(out)
	return out
}

// TestProbesValues checks the kubelet's names and labels, and lints them.
func TestProbesValues(t *testing.T) {
	p := metrics.NewProbes(podSet{"u1": true}.has)
	require.Empty(t, scrapeFamilies(t, p))
	p.Observe(webProbe("u1", "Liveness"), "successful", false, 20*time.Millisecond)
	p.Observe(webProbe("u1", "Liveness"), "successful", false, 2*time.Second)
	p.Observe(webProbe("u1", "Readiness"), "failed", true, time.Second)
	p.Observe(webProbe("u1", "Readiness"), "unknown", false, time.Second)
	found := scrapeFamilies(t, p)
	require.Len(t, found, 3)
	timeouts := found["nodelet_probe_timeouts_total"].GetMetric()
	require.Len(t, timeouts, 1)
	require.InDelta(t, 1, timeouts[0].GetCounter().GetValue(), 0)
	require.Equal(t, []string{
		"container=main namespace=shop pod=web pod_uid=u1 probe_type=Liveness result=successful 2",
		"container=main namespace=shop pod=web pod_uid=u1 probe_type=Readiness result=failed 1",
		"container=main namespace=shop pod=web pod_uid=u1 probe_type=Readiness result=unknown 1",
	}, lines(found))
	took := found["prober_probe_duration_seconds"].GetMetric()
	require.Len(t, took, 2, "one series per probe type, without a result label")
	for _, m := range took {
		require.EqualValues(t, 2, m.GetHistogram().GetSampleCount())
		require.Len(t, m.GetLabel(), 4)
	}
	problems, err := promlint.NewWithMetricFamilies([]*dto.MetricFamily{found["prober_probe_total"], found["prober_probe_duration_seconds"], found["nodelet_probe_timeouts_total"]}).Lint()
	require.NoError(t, err)
	require.Empty(t, problems)
}

// TestForgetDeletesProbeSeries checks that a removed pod leaves no series, even after a late result.
func TestForgetDeletesProbeSeries(t *testing.T) {
	pods := podSet{}
	p := metrics.NewProbes(pods.has)
	for i := range 1000 {
		uid := types.UID(fmt.Sprint("u", i))
		pods[uid] = true
		for _, kind := range []string{"Liveness", "Readiness", "Startup"} {
			p.Observe(webProbe(uid, kind), "failed", true, time.Second)
			p.Observe(webProbe(uid, kind), "successful", false, time.Second)
		}
		require.Len(t, lines(scrapeFamilies(t, p)), 6)
		delete(pods, uid)
		p.Forget("shop", "web", uid)
		p.Observe(webProbe(uid, "Liveness"), "failed", false, time.Second)
	}
	require.Empty(t, scrapeFamilies(t, p))
}

// TestForgetKeepsOtherPodsSeries checks that removing a pod leaves the series of others.
func TestForgetKeepsOtherPodsSeries(t *testing.T) {
	pods := podSet{"u1": true, "u2": true}
	p := metrics.NewProbes(pods.has)
	p.Observe(webProbe("u1", "Liveness"), "failed", false, time.Second)
	other := metrics.Probe{Namespace: "other", Pod: "web", Container: "main", UID: "u2", Type: "Liveness"}
	p.Observe(other, "failed", false, time.Second)
	delete(pods, "u1")
	p.Forget("shop", "web", "u1")
	require.Equal(t, []string{"container=main namespace=other pod=web pod_uid=u2 probe_type=Liveness result=failed 1"}, lines(scrapeFamilies(t, p)))
	require.Len(t, scrapeFamilies(t, p)["prober_probe_duration_seconds"].GetMetric(), 1)
}

func TestRenamedPodsLeaveTheRegistryUnchanged(t *testing.T) {
	p := metrics.NewProbes(podSet{"1": true}.has)
	p.Observe(webProbe("1", "Liveness"), "failed", true, time.Second)
	w := httptest.NewRecorder()
	p.HandlerWithNames(func() map[types.NamespacedName]string {
		return map[types.NamespacedName]string{{Namespace: "shop", Name: "web"}: "web-edge"}
	}).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics/probes", http.NoBody))
	require.Contains(t, w.Body.String(), `prober_probe_duration_seconds_count{container="main",namespace="shop",pod="web-edge",`)
	require.NotContains(t, w.Body.String(), `pod="web"`)
	require.Contains(t, lines(scrapeFamilies(t, p))[0], "pod=web ")
}
