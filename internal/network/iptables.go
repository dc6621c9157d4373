package network

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/host/readlimit"
)

// Limits of a call of iptables.
const (
	listTimeout = 10 * time.Second
	listBytes   = 16 << 20
)

// Rules holds the rules of an iptables table by chain, as iptables -S prints them after the chain's
// name. A policy is a chain's first entry, such as "DROP".
type Rules map[string][]string

// List reads a table with a variant of iptables.
func List(ctx context.Context, program, table string) (Rules, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "-w", "-t", table, "-S")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("cannot run %s: %w", program, err)
	}
	text, err := readlimit.All(out, listBytes)
	if err := errors.Join(err, cmd.Wait()); err != nil {
		return nil, fmt.Errorf("cannot list the %s table with %s: %w", table, program, err)
	}
	return parseRules(string(text)), nil
}

func parseRules(text string) Rules {
	rules := Rules{}
	for line := range strings.SplitSeq(text, "\n") {
		if f := strings.SplitN(line, " ", 3); len(f) == 3 && (f[0] == "-A" || f[0] == "-P") {
			rules[f[1]] = append(rules[f[1]], f[2])
		}
	}
	return rules
}

// hasJump reports whether a chain has a rule that contains text and jumps to a chain that is not empty.
func (r Rules) hasJump(chain, text string) bool {
	for _, rule := range r[chain] {
		if strings.Contains(rule, text) && len(r[rule[strings.LastIndexByte(rule, ' ')+1:]]) > 0 {
			return true
		}
	}
	return false
}

// LostRules returns, by sandbox ID, the kinds of IPv4 rules ("hostPort" or "masquerade") that the standard CNI plugins
// created and that are now missing from iptables. cniDir holds the CNI result cache, which records how each sandbox was
// set up. The result may include stopped sandboxes.
func LostRules(ctx context.Context, cniDir string) (map[string][]string, error) {
	paths, err := filepath.Glob(filepath.Join(cniDir, "results", "*"))
	if err != nil {
		return nil, err
	}
	var attachments []attachment
	for _, path := range paths {
		text, _ := readlimit.File(path, readlimit.System) // a missing or corrupt file is skipped
		if a := parseAttachment(text); a.hostPort || a.masquerade {
			attachments = append(attachments, a)
		}
	}
	lost := map[string][]string{}
	if len(attachments) == 0 {
		return lost, nil
	}
	rules, err := List(ctx, "iptables", "nat")
	if err != nil {
		return nil, err
	}
	const hostPorts = "CNI-HOSTPORT-DNAT"
	for _, a := range attachments {
		if a.hostPort && (!rules.hasJump("PREROUTING", hostPorts) || !rules.hasJump(hostPorts, a.sandbox)) {
			lost[a.sandbox] = append(lost[a.sandbox], "hostPort")
		}
		if a.masquerade && !rules.hasJump("POSTROUTING", a.sandbox) {
			lost[a.sandbox] = append(lost[a.sandbox], "masquerade")
		}
	}
	return lost, nil
}

// attachment says which iptables rules the plugins created for a sandbox. They have its ID as a comment.
type attachment struct {
	sandbox              string
	hostPort, masquerade bool
}

func parseAttachment(text []byte) attachment {
	var cached struct {
		ContainerID    string
		Config         []byte
		CapabilityArgs struct{ PortMappings []struct{ HostIP string } }
		Result         struct{ IPs []struct{ Address string } }
	}
	var config struct{ Plugins []plugin }
	if json.Unmarshal(text, &cached) != nil || json.Unmarshal(cached.Config, &config) != nil {
		return attachment{}
	}
	var ipv4, mapped bool
	for _, ip := range cached.Result.IPs {
		ipv4 = ipv4 || !strings.Contains(ip.Address, ":")
	}
	for _, m := range cached.CapabilityArgs.PortMappings {
		mapped = mapped || !strings.Contains(m.HostIP, ":")
	}
	a := attachment{sandbox: cached.ContainerID}
	for _, p := range config.Plugins {
		a.hostPort = a.hostPort || ipv4 && mapped && p.mapsPorts()
		a.masquerade = a.masquerade || ipv4 && p.masquerades()
	}
	return a
}

type plugin struct {
	Type, Backend, IPMasqBackend string
	IPMasq                       bool
	Capabilities                 struct{ PortMappings bool }
}

func (p plugin) mapsPorts() bool {
	return p.Type == "portmap" && p.Capabilities.PortMappings && p.Backend != "nftables"
}

func (p plugin) masquerades() bool {
	return (p.Type == "bridge" || p.Type == "ptp") && p.IPMasq && p.IPMasqBackend != "nftables"
}
