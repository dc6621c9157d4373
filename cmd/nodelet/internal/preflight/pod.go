package preflight

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/reach"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/runtime/convert"
)

// The names of the checks that need a trial.
const (
	checkTrial   = "trial pod"
	checkTraffic = "pod traffic"
	checkDNS     = "pod dns"
)

// podTrial checks that a pod starts, and that its packets arrive.
type podTrial struct {
	machine Machine
	config  *config.Configuration
	runtime *runtimeInfo
	// agentRuns is set if an agent uses the root directory.
	agentRuns bool
	// otherProxy is the Service proxy that has rules on the host, if any.
	otherProxy network.OtherProxy
	// bridge is that of the pod network, or "".
	bridge string
}

// run starts no sandbox after a failed check, which names a cause better than the runtime would. The bridge plugin
// would also turn on forwarding, and a kubelet would kill the sandbox.
func (p podTrial) run(ctx context.Context, earlier []Result) []Result {
	const untested = "not started, and the pod network was not tested: "
	switch {
	case p.machine.UID != 0:
		return []Result{warn(checkTrial, "run it with sudo", untested+"this needs root")}
	case slices.ContainsFunc(earlier, p.prevents):
		return []Result{warn(checkTrial, "fix the failures above, and run the check again", untested+"another check failed")}
	case p.runtime.imageMissing:
		return []Result{fail(checkTrial, "get the sandbox image as described above, or run nodelet setup",
			untested+"the sandbox image is missing, and the check pulls nothing")}
	}
	t, err := newTrial(ctx, p.machine, socketPath(p.config.ContainerRuntimeEndpoint), p.runtime.systemdDriver)
	if err != nil {
		return []Result{fail(checkTrial, "run the check again", untested+"%v", err)}
	}
	_, podNetwork := checkCNIConfig(p.machine, p.runtime.config.CNIConfDir())
	p.bridge = podNetwork.bridge()
	_, errBridge := netlink.LinkByName(p.bridge)
	hadNoGateway := lacksGateway(p.bridge)
	results := p.startPods(ctx, t)
	if hadNoGateway && !lacksGateway(p.bridge) {
		results = append(results, restoredGatewayResult(p.bridge))
	}
	errRemove := t.removeSandboxes(ctx)
	if _, created := errors.AsType[netlink.LinkNotFoundError](errBridge); created && errRemove == nil {
		removeUnusedBridge(p.bridge)
	}
	if err := t.close(ctx); err != nil {
		results = append(results, fail("trial cleanup", "see journalctl -u containerd; the next check tries again", "%v", err))
	}
	return results
}

// prevents reports whether a result is a failure that concerns the start of a sandbox.
func (p podTrial) prevents(r Result) bool {
	unrelated := slices.Contains([]string{"clock", "kubeconfig", "API server", "cluster time", checkRules}, r.Name)
	return r.Status == Fail && !unrelated && (r.Name != "cgroup driver" || p.runtime.systemdDriver)
}

func (p podTrial) startPods(ctx context.Context, t *trial) []Result {
	if p.config.JoinsCluster() {
		// A network add-on may look a sandbox up in the API server, and refuse one that is not a pod.
		if _, err := t.start(ctx, "", runtimeapi.NamespaceMode_NODE); err != nil {
			return []Result{startResult(err)}
		}
		return []Result{ok(checkTrial, "a sandbox starts on the host network; the cluster's pod network is not tested")}
	}
	client, err := t.start(ctx, "", runtimeapi.NamespaceMode_POD)
	if err != nil {
		return []Result{startResult(err)}
	}
	started := ok(checkTrial, "a sandbox starts on the pod network")
	if p.otherProxy.Exists() && !p.config.Services.Off() { // its rules can drop the test's packets, whose addresses are in the Service range
		return []Result{started, warn(checkTraffic, "remove those rules as described above, and run the check again",
			"not tested: the machine has the rules of %s", p.otherProxy.Name)}
	}
	server, err := t.start(ctx, "", runtimeapi.NamespaceMode_POD)
	if err != nil {
		return []Result{started, warn(checkTraffic, startFix(err), "not tested: a second sandbox does not start: %v", err)}
	}
	return append([]Result{started}, p.sendPackets(ctx, t, client, server)...)
}

// startResult reports a sandbox that did not start.
func startResult(err error) Result {
	return fail(checkTrial, startFix(err), "no pod can start: %v", err)
}

func startFix(err error) string {
	fix := "see journalctl -u containerd"
	message, _ := errors.AsType[runtimeError](err)
	switch reason := string(message); {
	case errors.Is(err, errTrialTimeout):
		fix = "run the check again when the machine is less busy; if it is idle, " + fix
	case isDiskFull(err):
		fix = freeDiskFix
	case strings.Contains(reason, "no IP addresses available"):
		fix = "the pod subnet is full: delete pods, or enlarge the range of ipam in the CNI configuration"
	case strings.Contains(reason, "plugin type="):
		fix = "correct the CNI configuration, or reinstall that plugin; " + fix
	case strings.Contains(reason, "executable file not found"), strings.Contains(reason, "binary not installed"):
		fix = "install that program, such as with apt install runc containerd"
	}
	return fix
}

func (p podTrial) sendPackets(ctx context.Context, t *trial, client, server string) []Result {
	o := reach.Options{Domain: p.config.ClusterDomain}
	var errs [4]error
	o.ClusterIPs, errs[0] = netip.ParsePrefix(p.config.Services.ClusterIPRange)
	o.Client, errs[1] = t.locate(ctx, client)
	o.Server, errs[2] = t.locate(ctx, server)
	table := cgroups.DefaultRoot(p.config.RootDirectory, config.Default().RootDirectory)
	o.DNS, errs[3] = reach.DNSServer(strings.TrimPrefix(table, "/nodelet"))
	var report reach.Report
	var err error
	if i := slices.IndexFunc(errs[:], func(err error) bool { return err != nil }); i >= 0 {
		err = errs[i]
	} else {
		report, err = reach.Test(ctx, o)
	}
	switch {
	case errors.Is(err, reach.ErrNoRoute) && !p.config.Services.Off():
		return []Result{fail(checkTraffic, `add "routes": [{"dst": "0.0.0.0/0"}] to ipam in the CNI configuration`, "%v", err)}
	case err != nil:
		return []Result{warn(checkTraffic, "test it from a pod, with nodelet exec; see nodelet help services", "not tested: %v", err)}
	}
	if p.config.Services.Off() {
		isService := func(path reach.Path) bool { return path == reach.ClusterIP }
		report.Open, report.Blocked = slices.DeleteFunc(report.Open, isService), slices.DeleteFunc(report.Blocked, isService)
	}
	results := []Result{ok(checkTraffic, "packets pass %s", describePaths(report.Open))}
	if len(report.Blocked) > 0 {
		results[0] = explainBlocked(report, readConnectionTable(p.machine),
			func() firewalls { return readFirewalls(ctx, p.machine, p.bridge) })
	}
	if slices.Contains(report.Open, reach.Inbound) {
		results = append(results, checkUFW(ctx, strings.TrimPrefix(table, "/"))...)
	}
	if !o.DNS.IsValid() {
		results = append(results, p.explainNoDNS()...)
	}
	return results
}

// explainNoDNS says why the DNS server was not tested, if the configuration has one.
func (p podTrial) explainNoDNS() []Result {
	hasPods := slices.ContainsFunc(p.runtime.sandboxes, func(s *runtimeapi.PodSandbox) bool {
		_, ours := convert.Owned(s.GetLabels())
		return ours && s.GetState() == runtimeapi.PodSandboxState_SANDBOX_READY
	})
	switch {
	case p.config.Services.Off() || len(p.config.ClusterDNS) > 0 || p.config.ClusterDomain == "":
		return nil
	case !p.agentRuns:
		return []Result{warn(checkDNS, "systemctl start nodelet, and run the check again", "not tested: the agent is not running")}
	case hasPods:
		return []Result{warn(checkDNS, "nodelet events shows the cause", "not tested: the agent has pods, but serves no DNS")}
	}
	return []Result{ok(checkDNS, "not tested: the server starts with the first pod; queries take the path to other networks")}
}

// describePaths returns a phrase such as "from pods to the host, and from the host to pods".
func describePaths(paths []reach.Path) string {
	var parts []string
	for _, first := range []reach.Path{reach.DNS, reach.Probe, reach.Inbound} { // one of each source
		var destinations []string
		for _, path := range paths {
			if path.Source() == first.Source() {
				destinations = append(destinations, path.String())
			}
		}
		if len(destinations) > 0 {
			parts = append(parts, "from "+first.Source()+" to "+strings.Join(destinations, ", "))
		}
	}
	return strings.Join(parts, ", and ")
}
