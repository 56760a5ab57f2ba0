package root

import (
	"slices"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
)

// recordedFlags are the flags whose text the log keeps forever.
var recordedFlags = []string{"source", "reference", "provider-ref", "who", "audit", "reason", "by"}

// checkPlaceholders refuses a suggested command that was run without filling it in. A pause is exempt,
// because an emergency stop matters more than its reason.
func checkPlaceholders(chosen *kong.Context) error {
	if chosen.Command() == "pause" {
		return nil
	}
	for _, f := range chosen.Flags() {
		if !slices.Contains(recordedFlags, f.Name) {
			continue
		}
		if err := cli.CheckPlaceholder(f.Name, f.Target.Interface()); err != nil {
			return err
		}
	}
	return nil
}
