package node

import (
	"fmt"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/offline"
)

// A bootstrapMode is the value of a flag that is either a switch or "create".
type bootstrapMode struct{ isOn, mayCreate bool }

// IsBool implements [kong.BoolMapperValue], so that the value is optional.
func (*bootstrapMode) IsBool() bool { return true }

// Decode implements [kong.MapperValue].
func (m *bootstrapMode) Decode(ctx *kong.DecodeContext) error {
	value := "true"
	if ctx.Scan.Peek().Type == kong.FlagValueToken {
		value = ctx.Scan.Pop().String()
	}
	switch strings.ToLower(value) {
	case "true", "1", "yes":
		*m = bootstrapMode{isOn: true}
	case "false", "0", "no":
		*m = bootstrapMode{}
	case "create":
		*m = bootstrapMode{isOn: true, mayCreate: true}
	default:
		return fmt.Errorf("must be true, false or create, but is %q", value)
	}
	return nil
}

// prepare prepares the data directory, if the mode asks for it. It logs each new reason to wait, and
// repeats an unchanged one every minute.
func (m bootstrapMode) prepare(e *cli.Env, o embedded.Options) error {
	if !m.isOn {
		return nil
	}
	o.Progress = logProgress(o.Logger)
	var last string
	var logged time.Time
	return offline.Bootstrap(e.Ctx, offline.BootstrapOptions{Options: o, Create: m.mayCreate, Waiting: func(reason error) {
		if reason.Error() != last || time.Since(logged) >= time.Minute {
			last, logged = reason.Error(), time.Now()
			o.Logger.Warn("waiting to prepare the data directory", "reason", reason)
		}
	}})
}

// CanCreateLedger implements [cli.LedgerCreator].
func (c *ServeCmd) CanCreateLedger() bool { return c.Bootstrap.isOn }
