package cli

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// CheckRepeatedFlags reports single-value flags that are given different values, of which pflag keeps only the last.
// That is an error for a flag that decides what a command acts on. For others it is a warning, because unit files and
// wrappers override a setting by repeating its flag.
func CheckRepeatedFlags(cmd *cobra.Command, args []string) error {
	values := map[string]string{}
	var repeated []string
	// This sets no flag. Cobra reports the errors when it parses the same arguments.
	_ = cmd.Flags().ParseAll(args, func(f *pflag.Flag, value string) error {
		_, isList := f.Value.(pflag.SliceValue)
		if earlier, seen := values[f.Name]; seen && !isList && earlier != value && !slices.Contains(repeated, f.Name) {
			repeated = append(repeated, f.Name)
		}
		values[f.Name] = value
		return nil
	})
	for _, name := range repeated {
		if slices.Contains([]string{"namespace", "container", "name", "type", "selector", "image", "target", "from"}, name) {
			return UsageError(cmd, "--%s is given more than once, but takes one value", name)
		}
		PrintWarnings(cmd, "--"+name+" is given more than once; only the last value is used")
	}
	return nil
}
