package cli

import (
	"slices"

	"github.com/alecthomas/kong"
)

// HasFlag reports whether the command was given a flag, even with an empty value.
func (e *Env) HasFlag(name string) bool {
	return slices.ContainsFunc(e.Command.Flags, func(f *kong.Flag) bool { return f.Name == name && f.Set })
}
