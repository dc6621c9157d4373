package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis"
)

// advice says what to use in place of the commands and flags of kubectl, docker and podman that nodelet lacks.
type advice struct {
	// parent is the command of nodelet, such as "rollout", or "" for nodelet itself.
	parent string
	// words are its missing subcommands, its missing flags, each with two dashes, or cli.AnyArgument.
	words   string
	instead string
}

const (
	adviceApply   = "nodelet apply -f FILE"
	adviceKubectl = "nodelet kubeconfig gives kubectl access"
	adviceBuild   = "nodelet does not build or publish images; use docker or podman, and then a registry or nodelet images import FILE"
	adviceOneOff  = "for a one-off command, use nodelet create job --from deployment/NAME --wait -- COMMAND"
	adviceAll     = "--all --all-namespaces --a --A"

	// adviceGenerated completes a kubectl create, which then needs no cluster.
	adviceGenerated = " --dry-run=client -o yaml | sudo nodelet apply -f -"
	adviceSecret    = "use kubectl create secret generic NAME --from-file KEY=FILE" + adviceGenerated + "; see nodelet help secrets"

	adviceCredentials = "/var/lib/nodelet/config.json; for its format, and for imagePullSecrets, see nodelet help container-images"
)

//nolint:gochecknoglobals // a constant table
var adviceTable = []advice{
	{"", "expose", "write a Service manifest and use " + adviceApply},
	{"", "undo rollback", "apply the previous manifest, or use nodelet rollout undo APP"},
	{"", "edit patch replace label annotate update rename", "change the manifest and use " + adviceApply},
	{"", "set", "change the image, variables or resources in the manifest and use " + adviceApply},
	{"", "scale autoscale", "change spec.replicas in the manifest and use " + adviceApply},
	{"", "get", "use nodelet status [TARGET] [-o yaml], or nodelet services, claims or events; for other kinds, " + adviceKubectl},
	{"", "ps ls list pod pods container", "use nodelet status for pods, nodelet status POD for containers, or nodelet top for their usage"},
	{"", "describe inspect", "use nodelet status TARGET and nodelet events TARGET, or kubectl describe; " + adviceKubectl},
	{"", "info cluster-info system", "use nodelet status for the agent, and nodelet check for the machine"},
	{"", "stats", "use nodelet top"},
	{"", "wait", "use nodelet rollout status KIND/NAME, or nodelet apply --wait"},
	{"", "explain api-resources api-versions", "nodelet explain-support lists the kinds and fields that nodelet supports"},
	{"", "cp", "use nodelet exec POD -- cat FILE > COPY, or kubectl cp; " + adviceKubectl},
	{"", "attach", "use nodelet logs -f POD for the output, or nodelet exec -it POD -- sh for a shell"},
	{"", "port network", "nodelet services lists addresses and ports; see nodelet help services"},
	{"", "volume", "nodelet claims lists the persistent volumes; see nodelet help storage"},
	{"", "secret", adviceSecret},
	{"", "rm remove", "use nodelet delete KIND/NAME or nodelet delete -f FILE; for an image, nodelet images rm IMAGE"},
	{"", "kill", "use nodelet stop POD --grace-period 0, or nodelet delete POD --force"},
	{"", "pause unpause", "use nodelet stop TARGET and nodelet start TARGET"},
	{"", "cordon uncordon taint", "nodelet drain stops all pods, and nodelet undrain starts them again"},
	{"", "up compose", "use " + adviceApply + " with Kubernetes manifests; kompose convert makes them from a Compose file"},
	{"", "down", "use nodelet delete -f FILE to remove an application, or nodelet stop TARGET to keep it"},
	{"", "play kube", "use " + adviceApply + " and nodelet delete -f FILE"},
	{"", "kustomize", apis.KustomizeAdvice},
	{"", "login", "add credentials for the registry to " + adviceCredentials},
	{"", "logout", "remove the registry's credentials from " + adviceCredentials},
	{"", "pull", "use nodelet images pull IMAGE"},
	{"", "load import", "use nodelet images import FILE"},
	{"", "rmi", "use nodelet images rm IMAGE"},
	{"", "image", "use nodelet images"},
	{"", "build push tag save commit", adviceBuild},
	{"images", "build push tag save", adviceBuild},
	{"images", "prune", "the agent removes unused images when the disk fills; to remove one now, use nodelet images rm IMAGE"},
	{"rollout", "rollback", "use nodelet rollout undo APP"},
	{"rollout", "restart", "use nodelet restart KIND/NAME"},
	{"rollout", "pause", "set spec.paused in the Deployment's manifest and use " + adviceApply},
	{"rollout", "resume", "remove spec.paused from the Deployment's manifest and use " + adviceApply},
	{"create", "* --f --filename --k", "write a manifest and use " + adviceApply},
	{"create", "configmap cm", "use kubectl create configmap NAME --from-file FILE" + adviceGenerated + "; see nodelet help pods"},
	{"create", "secret", adviceSecret},
	{"run", "--rm", "nodelet run starts the agent; " + adviceOneOff + "; see nodelet help maintenance"},
	{ // parsing stops at the first unknown flag, so --rm may follow any of these
		"run", "* --image --name --d --detach --i --interactive --t --tty --p --publish --port --e --env --env-file --volume --mount " +
			"--restart --network --entrypoint --u --user --w --workdir",
		"nodelet run starts the agent; to run a container, write a Pod manifest and use " + adviceApply + "; " + adviceOneOff +
			"; see nodelet help application",
	},
	{"stop", adviceAll, "to stop all pods, run nodelet drain"},
	{"start", adviceAll, "to start all pods after a drain, run nodelet undrain"},
	{"restart", adviceAll, "to restart all pods, run nodelet drain and then nodelet undrain"},
}

// addAdvice adds the table to a tree of commands. A missing subcommand is hidden, and fails with its advice whatever follows it.
func addAdvice(parent *cobra.Command) {
	for _, sub := range parent.Commands() {
		addAdvice(sub)
	}
	path := strings.TrimSpace(strings.TrimPrefix(parent.CommandPath(), "nodelet"))
	for _, a := range adviceTable {
		if a.parent != path {
			continue
		}
		for word := range strings.FieldsSeq(a.words) {
			if word == cli.AnyArgument || strings.HasPrefix(word, "--") {
				cli.SetAdvice(parent, word, a.instead)
				continue
			}
			err := fmt.Errorf("there is no command %q: %s", strings.TrimSpace(a.parent+" "+word), a.instead)
			parent.AddCommand(&cobra.Command{
				Use: word, Long: err.Error(), Hidden: true, DisableFlagParsing: true,
				RunE: func(*cobra.Command, []string) error { return cli.WithExitCode(cli.ExitUsage, err) },
			})
		}
	}
}
