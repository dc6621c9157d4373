package deploy

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// describeChanges returns a line for each object of a plan. On a terminal, several unchanged objects share one line.
func describeChanges(changes []manifests.Change, isDryRun, isTerminal bool) string {
	suffix := "\n"
	if isDryRun {
		suffix = " (dry run)\n"
	}
	changed := slices.DeleteFunc(slices.Clone(changes), func(c manifests.Change) bool { return c.Result == manifests.Unchanged })
	summary := ""
	if unchanged := len(changes) - len(changed); isTerminal && unchanged > 1 {
		changes, summary = changed, printable.Count(unchanged, "object")+" unchanged"+suffix
	}
	var out strings.Builder
	for _, c := range changes {
		fmt.Fprintf(&out, "%s %s", c.Object, c.Result)
		if c.Skipped && !c.Served {
			out.WriteString(" (no effect)")
		}
		out.WriteString(suffix)
	}
	return out.String() + summary
}

func createdBy(plan *manifests.Plan) (created []manifests.Ref) {
	for _, c := range plan.Changes {
		if c.Result == manifests.Created {
			created = append(created, c.Object)
		}
	}
	return created
}

// printPublished prints, on a terminal, the addresses at which other machines reach the objects that an apply has created.
func printPublished(cmd *cobra.Command, created []manifests.Ref) {
	out := cmd.OutOrStdout()
	if cli.WidthOf(out) == 0 || len(created) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), client.QueryTimeout)
	defer cancel()
	services, _ := cli.ClientFor(cmd).Services(ctx) // the apply has succeeded in any case
	pods, _ := cli.ClientFor(cmd).Pods(ctx)
	published := publishedAddresses(services.Items, pods)
	for _, ref := range created {
		if addresses := published[ref]; len(addresses) > 0 {
			cli.PrintSentence(out, fmt.Sprintf("%s is at %s", ref, printable.Line(strings.Join(addresses, ", "))))
		}
	}
}

// publishedAddresses returns the machine's addresses that lead to each Service, workload and bare Pod.
func publishedAddresses(services []agentapi.ServiceState, pods []corev1.Pod) map[manifests.Ref][]string {
	published, nodeIP := map[manifests.Ref][]string{}, ""
	add := func(ref manifests.Ref, ip string, port int32, protocol corev1.Protocol) {
		address := net.JoinHostPort(ip, strconv.Itoa(int(port)))
		if protocol != corev1.ProtocolTCP {
			address += "/" + string(protocol)
		}
		if ip != "" && !slices.Contains(published[ref], address) {
			published[ref] = append(published[ref], address)
		}
	}
	for i := range pods {
		p := &pods[i]
		nodeIP = cmp.Or(nodeIP, p.Status.HostIP)
		owner := manifests.Ref(objects.OwnerOf(p))
		for c := range pod.Containers(&p.Spec) {
			for _, port := range c.Ports {
				if port.HostPort != 0 {
					add(owner, hostAddress(port.HostIP, p.Status.HostIP), port.HostPort, port.Protocol)
				}
			}
		}
	}
	for _, s := range services {
		for _, port := range s.Published {
			add(manifests.NewRef(apis.KindService, s.Namespace, s.Name), cmp.Or(s.External, nodeIP), port.Port, port.Protocol)
		}
	}
	return published
}

// hostAddress returns the address on which a host port listens, or the node's address if it listens on all addresses.
func hostAddress(hostIP, nodeIP string) string {
	if ip := net.ParseIP(hostIP); ip == nil || ip.IsUnspecified() {
		return nodeIP
	}
	return hostIP
}
