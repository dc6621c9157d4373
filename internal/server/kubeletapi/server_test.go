package kubeletapi

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/cert"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/stats"
)

var _ Stats = (*stats.Provider)(nil)

// fakeStats is fake stats for the pod db and for a removed pod.
type fakeStats struct{ err error }

func (u fakeStats) Usage(context.Context, []corev1.Pod) (*statsapi.Summary, error) {
	at := metav1.Unix(1000, 0)
	cpu := &statsapi.CPUStats{Time: at, UsageCoreNanoSeconds: new(uint64(15e8))}
	memory := &statsapi.MemoryStats{Time: at, WorkingSetBytes: new(uint64(60)), UsageBytes: new(uint64(70)), RSSBytes: new(uint64(50))}
	eth0 := statsapi.InterfaceStats{Name: "eth0", RxBytes: new(uint64(1)), TxBytes: new(uint64(2))}
	podStats := func(name string) statsapi.PodStats {
		return statsapi.PodStats{
			PodRef: statsapi.PodReference{Namespace: "shop", Name: name, UID: "uid-" + name}, CPU: cpu, Memory: memory,
			Containers: []statsapi.ContainerStats{{
				Name: "app", StartTime: at, CPU: cpu, Memory: memory, Rootfs: &statsapi.FsStats{Time: at, UsedBytes: new(uint64(7))},
			}},
			Network: &statsapi.NetworkStats{Time: at, InterfaceStats: eth0, Interfaces: []statsapi.InterfaceStats{eth0}},
		}
	}
	return &statsapi.Summary{
		Node: statsapi.NodeStats{NodeName: "edge", CPU: cpu, Memory: memory}, Pods: []statsapi.PodStats{podStats("db"), podStats("gone")},
	}, u.err
}

func (u fakeStats) Summary(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error) {
	out, err := u.Usage(ctx, pods)
	out.Node.Fs = &statsapi.FsStats{UsedBytes: new(uint64(9))}
	return out, err
}

// newAuthorizedClient returns a client with all permissions.
func newAuthorizedClient(t *testing.T, change func(*Options)) func(path string) (code int, body string) {
	t.Helper()
	_, client := newFakeAPIServer(t, "get proxy", "get stats", "get metrics", "get log", "create proxy")
	o := options(&fakeAgent{}, client, config.Configuration{StaticPodURL: "http://a:b@c", Port: 10250})
	change(&o)
	h := newHandler(o)
	return func(path string) (int, string) { return doRequest(t, h, "alice's", http.MethodGet, path) }
}

func TestPods(t *testing.T) {
	get := newAuthorizedClient(t, func(*Options) {})
	for path, want := range map[string][]string{"/pods": {"web", "db-edge", "x-edge", "x-edge"}, "/runningpods/": {"web", "db-edge"}} {
		code, body := get(path)
		require.Equal(t, http.StatusOK, code)
		var list corev1.PodList
		require.NoError(t, json.Unmarshal([]byte(body), &list))
		var names []string
		for _, p := range list.Items {
			names = append(names, p.Name)
		}
		require.Equal(t, want, names, path)
	}
}

// TestMirrorPods checks that a static pod is addressed by its mirror pod's name.
func TestMirrorPods(t *testing.T) {
	a := &fakeAgent{}
	get := newAuthorizedClient(t, func(o *Options) { o.Agent = a })
	for requested, want := range map[string]string{"web": "web", "db-edge": "db", "x-edge": "x-edge"} {
		code, _ := get("/containerLogs/shop/" + requested + "/app")
		require.Equal(t, http.StatusOK, code)
		require.Equal(t, want, a.logRequest.Pod)
		code, _ = get("/attach/shop/" + requested + "/app?output=1")
		require.Equal(t, http.StatusNotFound, code)
		require.Equal(t, want, a.streamRequest.Pod)
	}
}

func TestConfigz(t *testing.T) {
	code, body := newAuthorizedClient(t, func(*Options) {})("/configz")
	require.Equal(t, http.StatusOK, code)
	var result struct {
		KubeletConfig config.Configuration `json:"kubeletconfig"`
	}
	require.NoError(t, json.Unmarshal([]byte(body), &result))
	require.EqualValues(t, 10250, result.KubeletConfig.Port)
	require.Equal(t, "http://a:xxxxx@c", result.KubeletConfig.StaticPodURL)
}

// TestSocketRoutesAreNotServed checks that the mutating routes of the local socket are not served.
func TestSocketRoutesAreNotServed(t *testing.T) {
	_, client := newFakeAPIServer(t, "create proxy", "get proxy", "get log")
	h := newHandler(options(&fakeAgent{}, client, config.Configuration{}))
	for _, path := range []string{"/stop/shop/web", "/start/shop/web", "/restart/shop/web", "/drain", "/undrain", "/status", "/events", "/debug/state", "/run/shop/web/app"} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			code, _ := doRequest(t, h, "alice's", method, path)
			require.Equal(t, http.StatusNotFound, code, path)
		}
	}
	code, body := doRequest(t, h, "alice's", http.MethodGet, "/logs/")
	require.Equal(t, http.StatusNotFound, code)
	require.Equal(t, "this node does not serve system logs; use journalctl on the node\n", body)
}

func TestStatsSummary(t *testing.T) {
	get := newAuthorizedClient(t, func(*Options) {})
	for query, only := range map[string]bool{"": false, "?only_cpu_and_memory=true": true} {
		code, body := get("/stats/summary" + query)
		require.Equal(t, http.StatusOK, code)
		var s statsapi.Summary
		require.NoError(t, json.Unmarshal([]byte(body), &s))
		require.Len(t, s.Pods, 1, "a removed pod is omitted")
		require.Equal(t, "db-edge", s.Pods[0].PodRef.Name)
		require.Equal(t, only, s.Node.Fs == nil)
		require.Equal(t, only, s.Pods[0].Network == nil)
		require.Equal(t, only, s.Pods[0].Containers[0].Rootfs == nil)
		require.EqualValues(t, 60, *s.Pods[0].Containers[0].Memory.WorkingSetBytes)
	}
}

func TestMetrics(t *testing.T) {
	get := newAuthorizedClient(t, func(o *Options) { o.Stats = fakeStats{errors.New("a shim hangs")} })
	_, body := get("/metrics/resource")
	for _, line := range []string{
		"node_cpu_usage_seconds_total 1.5 1000000",
		"node_memory_working_set_bytes 60 1000000",
		`pod_cpu_usage_seconds_total{namespace="shop",pod="db-edge"} 1.5 1000000`,
		`pod_memory_working_set_bytes{namespace="shop",pod="db-edge"} 60 1000000`,
		`container_cpu_usage_seconds_total{container="app",namespace="shop",pod="db-edge"} 1.5 1000000`,
		`container_memory_working_set_bytes{container="app",namespace="shop",pod="db-edge"} 60 1000000`,
		`container_start_time_seconds{container="app",namespace="shop",pod="db-edge"} 1000`,
		"resource_scrape_error 1",
	} {
		require.Contains(t, body, line+"\n")
	}
	_, body = get("/metrics/cadvisor")
	const labels = `{container="app",id="/kubepods/poduid-db/c-db",image="busybox",name="c-db",namespace="shop",pod="db-edge"} `
	for _, line := range []string{
		`container_cpu_usage_seconds_total{container="",id="/",image="",name="",namespace="",pod=""} 1.5 1000000`,
		"container_cpu_usage_seconds_total" + labels + "1.5 1000000",
		"container_memory_rss" + labels + "50 1000000",
		"container_memory_usage_bytes" + labels + "70 1000000",
		"container_fs_usage_bytes" + labels + "7 1000000",
		"container_spec_memory_limit_bytes" + labels + "0",
		"container_spec_cpu_period" + labels + "100000",
		`container_network_transmit_bytes_total{container="",id="/kubepods/poduid-db",image="",interface="eth0",name="",namespace="shop",pod="db-edge"} 2 1000000`,
	} {
		require.Contains(t, body, line+"\n")
	}
	require.NotContains(t, body, "container_spec_cpu_quota{")
}

// echo is a fake streaming server that echoes its input.
func echo(t *testing.T) *url.URL {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n")
		_, _ = io.Copy(conn, buffered)
		_ = conn.Close()
	}))
	t.Cleanup(s.Close)
	at, err := url.Parse(s.URL)
	require.NoError(t, err)
	return at
}

// TestRun checks that Run waits for a busy address, and then serves logs and streams to a client with a certificate.
func TestRun(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	at := taken.Addr().(*net.TCPAddr)
	dir := t.TempDir()
	ca := newAuthority(t)
	text, err := cert.EncodeCertificates(ca.cert)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "ca.crt"), text, 0o600))
	_, client := newFakeAPIServer(t)
	o := options(&fakeAgent{runtime: echo(t)}, client, config.Configuration{
		RootDirectory: dir, Address: "127.0.0.1", Port: int32(at.Port),
		Authentication: config.Authentication{X509: config.X509{ClientCAFile: filepath.Join(dir, "ca.crt")}},
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, o) }()
	lastEventIs := func(reason string) func() bool {
		return func() bool {
			list := o.Events.List()
			return len(list) > 0 && list[len(list)-1].Reason == reason
		}
	}
	require.Eventually(t, lastEventIs("KubeletAPIUnavailable"), time.Minute, 10*time.Millisecond)
	require.NoError(t, taken.Close())
	require.Eventually(t, lastEventIs("KubeletAPIAvailable"), time.Minute, 10*time.Millisecond)

	admin := ca.client("admin", "system:masters")
	trust := &tls.Config{Certificates: []tls.Certificate{admin}, InsecureSkipVerify: true} // the certificate is self-signed
	conn, err := (&tls.Dialer{Config: trust}).DialContext(ctx, "tcp", at.String())
	require.NoError(t, err)
	in := bufio.NewReader(conn)
	send := func(method, path, headers string) *http.Response {
		_, err := io.WriteString(conn, method+" "+path+" HTTP/1.1\r\nHost: edge\r\n"+headers+"\r\n")
		require.NoError(t, err)
		resp, err := http.ReadResponse(in, nil)
		require.NoError(t, err)
		return resp
	}
	resp := send(http.MethodGet, "/containerLogs/shop/web/app", "")
	require.Equal(t, http.StatusOK, resp.StatusCode)
	log, err := io.ReadAll(resp.Body)
	require.NoError(t, errors.Join(err, resp.Body.Close()))
	require.Equal(t, "hello\n", string(log))
	resp = send(http.MethodPost, "/exec/shop/web/app?command=cat&input=1&output=1", "Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\nContent-Length: 0\r\n")
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusSwitchingProtocols, resp.StatusCode)
	_, err = io.WriteString(conn, "are you there\n")
	require.NoError(t, err)
	line, err := in.ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "are you there\n", line)
	cancel()
	require.NoError(t, <-ended)
	_, err = in.ReadString('\n')
	require.Error(t, err, "streams end with the server")
	require.NoError(t, conn.Close())
}

// TestCertificate checks that a self-signed certificate is reused, and that configured files are reloaded.
func TestCertificate(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "pki", "kubelet-server.pem")
	ips := []string{"192.0.2.7"}
	first, err := selfSigned(path, "edge", ips)
	require.NoError(t, err)
	again, err := selfSigned(path, "edge", ips)
	require.NoError(t, err)
	require.Equal(t, first.Certificate, again.Certificate)
	require.NoError(t, again.Leaf.VerifyHostname("edge"))
	require.NoError(t, again.Leaf.VerifyHostname("192.0.2.7"))
	require.NoError(t, os.WriteFile(path, []byte("half"), 0o600))
	other, err := selfSigned(path, "edge", ips)
	require.NoError(t, err)
	require.NotEqual(t, first.Certificate, other.Certificate)

	file := filepath.Join(dir, "tls.pem")
	o := options(nil, nil, config.Configuration{TLSCertFile: file, TLSPrivateKeyFile: file})
	get, err := o.certificate()
	require.ErrorContains(t, err, "cannot use the certificates of ")
	_, err = get(nil)
	require.Error(t, err)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, text, 0o600))
	served, err := get(nil)
	require.NoError(t, err)
	require.Equal(t, other.Certificate, served.Certificate)
}

func TestCertificateIsReissuedOnIPChange(t *testing.T) {
	o, ip := options(nil, nil, config.Configuration{CertDirectory: t.TempDir()}), "127.0.0.1"
	o.HostIPs = func() []string { return []string{ip} }
	get, err := o.certificate()
	require.NoError(t, err)
	for _, ip = range []string{"192.0.2.8", "127.0.0.1"} { // the last real IP is kept while offline
		served, err := get(nil)
		require.NoError(t, err)
		require.NoError(t, served.Leaf.VerifyHostname("192.0.2.8"))
	}
}
