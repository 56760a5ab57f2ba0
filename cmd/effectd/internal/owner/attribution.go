package owner

import (
	"cmp"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// attributionFlags holds what a command that changes rules, users or tokens records about itself.
type attributionFlags struct {
	By     string `placeholder:"NAME" help:"Who makes the change. The log records it as stated (default: the system's user and host)."`
	Reason string `placeholder:"TEXT" help:"Reason for the change, which the log keeps forever."`
}

// attribution fails if the flags are invalid, or if they are given and the running node's log cannot
// record them.
func (f attributionFlags) attribution(e *cli.Env, h *home.Home) (events.Attribution, error) {
	a := events.Attribution{By: cmp.Or(strings.TrimSpace(f.By), nodectl.SystemUser()), Reason: f.Reason}
	if f == (attributionFlags{}) {
		return a, nil
	}
	if !a.IsValid() {
		return a, clierr.Usage("--by or --reason is too long, or is not UTF-8", "use at most 256 bytes for --by, and 1,024 for --reason")
	}
	if status, err := askStatus(e, h); err == nil {
		return a, cli.CheckLogFormat(&status)
	}
	return a, nil
}

// beginChange calls [nodectl.BeginChange] with the flags' attribution.
func (f attributionFlags) beginChange(e *cli.Env, h *home.Home) (*nodectl.Change, error) {
	a, err := f.attribution(e, h)
	if err != nil {
		return nil, err
	}
	return nodectl.BeginChange(e, h, a), nil
}
