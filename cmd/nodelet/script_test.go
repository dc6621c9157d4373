package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	"google.golang.org/grpc"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// scriptTimeout is generous, because it only affects how long a failing test takes.
const scriptTimeout = 5 * time.Minute

var rewrite = flag.Bool("rewrite", false, "rewrite the scripts and screens under testdata")

// testsPerCore replaces the default of -parallel, because a script spends three quarters of its time waiting for its agent.
const testsPerCore = 4

func TestMain(m *testing.M) {
	unshare.Enter()
	if err := flag.Set("test.parallel", strconv.Itoa(testsPerCore*goruntime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	testscript.Main(m, map[string]func(){"nodelet": main, "kubelet": main, "httpget": httpGetMain, "terminal": terminalMain})
}

// TestScripts runs the command-line tests in testdata/script. In addition to the
// standard commands, a script can use
//
//	exits CODE PROGRAM ARG...     require that exit code
//	fakecri                       a CRI runtime in memory at $CRI
//	await REGEXP PROGRAM ARG...   wait until the output matches
//	replace FILE OLD NEW          edit a file
//	httpget ADDRESS PATH          GET from an agent's run directory or host:port
//	address VARIABLE [held]       a free loopback address, or one that is in use
//	                              until `release`; its port is in VARIABLE_PORT
//	collector                     an OTLP collector at $OTLP
//	spans REGEXP                  wait for a matching span
//
// and $SHORT, a directory whose path is short enough for sockets.
//
// Each script with an agent takes seconds of CPU time. The main script of each command always runs, and the long scripts
// of its special cases begin with `[short] skip`.
func TestScripts(t *testing.T) {
	unshare.Require(t)
	t.Parallel()
	testscript.Run(t, scriptParams(t, "script"))
}

// scriptParams returns the commands and the environment for the scripts in a directory of testdata.
func scriptParams(t *testing.T, dir string) testscript.Params {
	t.Helper()
	return testscript.Params{
		Dir:           filepath.Join("testdata", dir),
		UpdateScripts: *rewrite,
		Setup: func(e *testscript.Env) error {
			e.Values[fakeCRIKey{}] = new(atomic.Pointer[fakecri.Server])
			short, err := os.MkdirTemp("/tmp", "ns") //nolint:usetesting // t.TempDir is too long for a unix socket
			if err != nil {
				return err
			}
			e.Defer(func() {
				testenv.RemoveControlGroups(cgroups.DefaultRoot(filepath.Join(short, "root"), config.Default().RootDirectory))
				if err := os.RemoveAll(short); err != nil {
					t.Error(err)
				}
			})
			if testing.Short() {
				e.Setenv("GOGC", "400") // by default, an agent spends CPU time to keep its heap small
			}
			e.Setenv("SHORT", short)
			e.Setenv("DBUS_SYSTEM_BUS_ADDRESS", testenv.PrivateBusAddress(short)) // keeps test agents off the host's D-Bus
			e.Values[listenerKey{}], e.Values[collectorKey{}] = new(net.Listener), &fakeCollector{}
			e.Setenv("CRI", "unix://"+filepath.Join(short, "cri.sock"))
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": testenv.ExitsWith, "fakecri": startFakeCRI, "await": await, "replace": replaceInFile,
			"address": reserveAddress, "release": releaseAddress, "collector": startCollector, "spans": awaitSpan, "stopcri": stopFakeCRI,
		},
	}
}

func replaceInFile(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 || !strings.Contains(ts.ReadFile(args[0]), args[1]) {
		ts.Fatalf("usage: replace FILE OLD NEW, where FILE contains OLD")
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(strings.ReplaceAll(ts.ReadFile(args[0]), args[1], args[2])), 0o600))
}

func startFakeCRI(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) > 0 {
		ts.Fatalf("usage: fakecri")
	}
	cri := fakecri.New(fakecri.Options{PullAny: true, LogFiles: true})
	ts.Check(cri.Listen(filepath.Join(ts.Getenv("SHORT"), "cri.sock")))
	ts.Defer(cri.Close)
	fakeCRIOf(ts).Store(cri)
}

// fakeCRIKey is the key of a script's fake runtime.
type fakeCRIKey struct{}

func fakeCRIOf(ts *testscript.TestScript) *atomic.Pointer[fakecri.Server] {
	server, _ := ts.Value(fakeCRIKey{}).(*atomic.Pointer[fakecri.Server]) // set for every script
	return server
}

func stopFakeCRI(ts *testscript.TestScript, _ bool, _ []string) {
	fakeCRIOf(ts).Load().Close()
}

// await reruns a program until its output matches. The pauses grow, because each start costs about 40 ms of CPU time.
func await(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: await REGEXP PROGRAM ARG...")
	}
	want, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 400*time.Millisecond) {
		err := ts.Exec(args[1], args[2:]...)
		text := ts.ReadFile("stdout") + ts.ReadFile("stderr")
		if want.MatchString(text) {
			return
		}
		select {
		case <-ctx.Done():
			ts.Fatalf("no %q after %s, but %v and\n%s", args[0], scriptTimeout, err, text)
		case <-time.After(pause):
		}
	}
}

// httpGetMain replaces curl in scripts. It prints the response to a GET request, and exits with 1 unless the status is 200.
func httpGetMain() {
	if err := httpGet(context.Background(), os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func httpGet(ctx context.Context, address, path string) error {
	c := &http.Client{Transport: client.New(address).Transport}
	if strings.Contains(address, ":") {
		c = http.DefaultClient
	} else {
		address = "nodelet"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, http.NoBody)
	if err != nil {
		return err
	}
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	_, err = io.Copy(os.Stdout, resp.Body)
	if resp.StatusCode != http.StatusOK {
		err = errors.Join(err, errors.New(resp.Status))
	}
	return errors.Join(err, resp.Body.Close())
}

// listenerKey is the script value key of the listener that occupies an address.
type listenerKey struct{}

// reserveAddress sets a variable to a loopback address.
func reserveAddress(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 {
		ts.Fatalf("usage: address VARIABLE [held]")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	ts.Check(err)
	ts.Setenv(args[0], l.Addr().String())
	ts.Setenv(args[0]+"_PORT", strings.TrimPrefix(l.Addr().String(), "127.0.0.1:"))
	if len(args) < 2 {
		ts.Check(l.Close())
		return
	}
	listener, ok := ts.Value(listenerKey{}).(*net.Listener)
	if !ok {
		ts.Fatalf("cannot store the listener")
	}
	*listener = l
}

// releaseAddress closes the listener that occupies an address.
func releaseAddress(ts *testscript.TestScript, neg bool, args []string) {
	listener, ok := ts.Value(listenerKey{}).(*net.Listener)
	if neg || len(args) > 0 || !ok || *listener == nil {
		ts.Fatalf("usage: release, after address VARIABLE held")
	}
	ts.Check((*listener).Close())
}

// fakeCollector is an OTLP collector that writes each span as a line.
type fakeCollector struct {
	collector.UnimplementedTraceServiceServer

	mu    sync.Mutex // guards lines
	lines []string
}

// collectorKey is the script value key of the collector.
type collectorKey struct{}

func (c *fakeCollector) Export(_ context.Context, r *collector.ExportTraceServiceRequest) (*collector.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range r.GetResourceSpans() {
		for _, scope := range resource.GetScopeSpans() {
			for _, span := range scope.GetSpans() {
				line := []string{span.GetName(), fmt.Sprintf("root=%t", len(span.GetParentSpanId()) == 0)}
				for _, a := range slices.Concat(span.GetAttributes(), resource.GetResource().GetAttributes()) {
					line = append(line, a.GetKey()+"="+valueText(a.GetValue()))
				}
				c.lines = append(c.lines, strings.Join(line, " "))
			}
		}
	}
	return &collector.ExportTraceServiceResponse{}, nil
}

func valueText(v *common.AnyValue) string {
	if list := v.GetArrayValue(); list != nil {
		var out []string
		for _, item := range list.GetValues() {
			out = append(out, item.GetStringValue())
		}
		return strings.Join(out, ",")
	}
	return v.GetStringValue()
}

func startCollector(ts *testscript.TestScript, neg bool, args []string) {
	c, ok := ts.Value(collectorKey{}).(*fakeCollector)
	if neg || len(args) > 0 || !ok {
		ts.Fatalf("usage: collector")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	ts.Check(err)
	s := grpc.NewServer()
	collector.RegisterTraceServiceServer(s, c)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(l) }()
	ts.Defer(func() {
		s.Stop()
		ts.Check(<-ended)
	})
	ts.Setenv("OTLP", l.Addr().String())
}

func awaitSpan(ts *testscript.TestScript, neg bool, args []string) {
	c, ok := ts.Value(collectorKey{}).(*fakeCollector)
	if neg || len(args) != 1 || !ok {
		ts.Fatalf("usage: spans REGEXP")
	}
	want, err := regexp.Compile(args[0])
	ts.Check(err)
	for deadline := time.Now().Add(scriptTimeout); ; time.Sleep(100 * time.Millisecond) {
		c.mu.Lock()
		found, all := slices.ContainsFunc(c.lines, want.MatchString), strings.Join(c.lines, "\n")
		c.mu.Unlock()
		if found {
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("no span %q among\n%s", args[0], all)
		}
	}
}
