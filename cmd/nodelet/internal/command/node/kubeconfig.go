package node

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

func kubeconfigCommand() *cobra.Command {
	var address string
	var view, disable bool
	cmd := &cobra.Command{
		Use:   "kubeconfig",
		Short: "Enable read-only access for kubectl and print a kubeconfig",
		Long: `Enable the read-only Kubernetes API and print a kubeconfig for kubectl, k9s and other clients.
The file can exec into containers and read Secrets, so protect it like a root password, or use
--view. If the output is a file that others can read, its mode becomes 0600. The API stays enabled
until --disable. See: nodelet help kubectl`,
		Example: `  mkdir -p ~/.kube && sudo nodelet kubeconfig > ~/.kube/nodelet
  KUBECONFIG=~/.kube/nodelet kubectl get all
  sudo nodelet kubeconfig --disable`,
		Args: cli.NoArgs,
	}
	cli.AddRunDir(cmd)
	flags := cmd.Flags()
	flags.StringVar(&address, "address", "", "IP:PORT to listen on; remembered (initially 127.0.0.1:6443)")
	flags.BoolVar(&view, "view", false, "issue a credential without exec, attach, port-forward and Secrets")
	flags.BoolVar(&disable, "disable", false, "stop the listener and revoke all issued credentials")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if disable {
			if view || address != "" {
				return cli.WithExitCode(cli.ExitUsage, errors.New("--disable revokes all credentials and cannot be combined with --view or --address"))
			}
			if err := cli.ClientFor(cmd).DisableKubeAPI(cmd.Context()); err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), "the Kubernetes API is disabled, and its credentials are revoked")
			return nil
		}
		config, err := cli.ClientFor(cmd).EnableKubeAPI(cmd.Context(), address, view)
		if err != nil {
			return err
		}
		if err := makePrivate(cmd.OutOrStdout()); err != nil {
			cli.PrintWarnings(cmd, fmt.Sprintf("other users may be able to read the kubeconfig: cannot change its mode to 0600: %v", err))
		}
		return cli.PrintYAML(cmd.OutOrStdout(), config)
	}
	return cmd
}

// makePrivate changes the mode of the output to 0600 if it is a regular file that its group or other users can read.
func makePrivate(out io.Writer) error {
	file, isFile := logging.Unwrap(out).(interface {
		Stat() (fs.FileInfo, error)
		Chmod(mode fs.FileMode) error
	})
	if !isFile {
		return nil
	}
	isExposed := func() bool {
		info, err := file.Stat() // if this fails, so does the write
		return err == nil && info.Mode().IsRegular() && info.Mode()&0o044 != 0
	}
	if !isExposed() {
		return nil
	}
	if err := file.Chmod(0o600); err != nil {
		return filetree.WithoutPath(err)
	}
	if isExposed() {
		return errors.New("its file system ignores modes")
	}
	return nil
}
