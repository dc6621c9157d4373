// Package kubelet provides the kubelet's command line and directories for when nodelet is invoked as kubelet.
package kubelet

import (
	"strings"

	"github.com/spf13/pflag"

	"nodelet.dev/nodelet/internal/apis/config"
)

// Flags are the flags that were given, in the form of config.Sources.Flags.
type Flags map[string]string

// AddFlags adds the kubelet's flags to a set, and returns the map that parsing fills.
func AddFlags(set *pflag.FlagSet) Flags {
	given := Flags{}
	set.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(strings.ReplaceAll(name, "_", "-"))
	})
	for _, f := range config.KubeletFlags() {
		short := ""
		if len(f.Name) == 1 {
			short = f.Name
		}
		added := set.VarPF(flagValue{f, given}, f.Name, short, usage(f))
		if f.Bool {
			added.NoOptDefVal = "true"
		}
	}
	return given
}

func usage(f config.KubeletFlag) string {
	switch {
	case f.Name == config.FlagConfig:
		return "KubeletConfiguration file"
	case f.Name == config.FlagConfigDir:
		return "directory of drop-ins, *.conf"
	case f.HasEffect():
		return "sets " + f.Field
	}
	return "ignored or rejected"
}

// flagValue collects a flag's raw text. Package config parses it, so that all errors are reported together.
type flagValue struct {
	flag  config.KubeletFlag
	given Flags
}

// Set implements [pflag.Value].
func (v flagValue) Set(text string) error {
	if before, repeated := v.given[v.flag.Name]; repeated && v.flag.List {
		text = before + "," + text
	}
	v.given[v.flag.Name] = text
	return nil
}

// String implements [pflag.Value].
func (v flagValue) String() string { return v.given[v.flag.Name] }

// Type implements [pflag.Value].
func (v flagValue) Type() string {
	if v.flag.Bool {
		return "bool"
	}
	return "value"
}
