package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/events/base/hint"
)

// FormatTypedFlags returns the flags in args that select the ledger and the user, if the command accepts
// them, each after a space. It is for a command line that could not be parsed.
func FormatTypedFlags(command *kong.Node, args []string) (flags string) {
	accepted := cmp.Or(command.DefaultCmd, command).Flags
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		flag, value, hasValue := strings.Cut(args[i], "=")
		name, isFlag := strings.CutPrefix(flag, "--")
		isAccepted := slices.ContainsFunc(accepted, func(f *kong.Flag) bool { return f.Name == name })
		switch {
		case !isFlag || !isAccepted || !slices.Contains(inheritedFlagNames, name):
		case hasValue:
			flags += " " + flag + "=" + hint.Quote(value)
		case i+1 < len(args):
			i++
			flags += " " + flag + " " + hint.Quote(args[i])
		}
	}
	return flags
}
