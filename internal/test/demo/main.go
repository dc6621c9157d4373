// Command demo runs a tour of nodelet on a private node, removes that node, or upgrades a server on it under load. demo.sh
// builds and starts it for make demo, make demo-down and make demo-hot.
//
// As root, the node runs on a private containerd. For another user it runs on cmd/fakecri, in a user namespace.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
)

// demo is one private node. All its files, and the programs in bin, are under dir.
type demo struct {
	dir       string
	simulated bool // whether the runtime is fakecri
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) != 2 {
		return errors.New("usage: demo up|down|hot DIR")
	}
	d := demo{dir: args[1], simulated: os.Geteuid() != 0}
	dir, err := os.Open(d.dir)
	if err != nil {
		return fmt.Errorf("cannot open the demo's directory: %w", err)
	}
	defer func() { _ = dir.Close() }()
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("cannot lock %s: %w; wait for the other make demo, or interrupt it", d.dir, err)
	}
	cleanup := context.WithoutCancel(ctx) //nolint:forbidigo // it also runs after an interrupt
	switch args[0] {
	case "up":
		err := d.up(ctx)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			fmt.Println()
			return errors.Join(errors.New("interrupted"), d.down(cleanup))
		}
		return fmt.Errorf("%w\nThe logs are in %s. To remove the demo, run: %s", err, d.dir, d.downCommand())
	case "down":
		return d.down(cleanup)
	case "hot":
		return errors.Join(d.compareUpgrades(ctx), d.down(cleanup))
	}
	return fmt.Errorf("unknown command %q, want up, down or hot", args[0])
}

func (d demo) path(elem ...string) string { return filepath.Join(append([]string{d.dir}, elem...)...) }

// up starts a new node and runs the tour on it.
func (d demo) up(ctx context.Context) error {
	if d.simulated {
		logStep("Without root, the containers are SIMULATED. For real containers, run: sudo make demo")
		fmt.Println("    nodelet and its commands are real. The runtime is a fake, which interprets each image's shell script.")
	}
	if err := d.reset(ctx); err != nil {
		return err
	}
	start := d.startOnContainerd
	if d.simulated {
		start = d.startOnFakeRuntime
	}
	if err := start(ctx); err != nil {
		return err
	}
	if err := d.writeKubeconfig(ctx); err != nil {
		return err
	}
	if err := d.runTour(ctx); err != nil {
		return err
	}
	d.printNextSteps()
	return nil
}

func (d demo) printNextSteps() {
	fmt.Println()
	logStep("The tour has passed, and its pods keep running. Its manifests are in %s.", d.path(tourDir))
	if underSudo() {
		fmt.Println("    The demo belongs to root, and sudo drops variables. So open a root shell first: sudo -s")
	}
	fmt.Printf("    After this line, nodelet and kubectl work on the demo:\n\n%s\n\n", d.exportLine())
	fmt.Println("    Try: nodelet status, nodelet events, nodelet images, nodelet help")
	fmt.Println("    Leave out the sudo that the guides print: with it, a command reaches the real machine.")
	fmt.Println("    To remove the demo, run:", d.downCommand())
	fmt.Printf("    That and the next make demo delete everything in %s, so keep your own files elsewhere.\n", d.dir)
	if d.simulated {
		logStep("The containers were SIMULATED, and only the tour's images work. For your own manifests, run: sudo make demo")
	}
}

func underSudo() bool { return os.Geteuid() == 0 && os.Getenv("SUDO_USER") != "" }

// downCommand returns the command that removes this demo.
func (d demo) downCommand() string {
	command := "make demo-down"
	if underSudo() {
		command = "sudo " + command
	}
	if os.Getenv("DEMO_DIR") != "" { // make exports the variable only if the user has set it
		command += " DEMO_DIR=" + d.dir
	}
	return command
}

func logStep(format string, args ...any) { fmt.Printf("==> "+format+"\n", args...) }
