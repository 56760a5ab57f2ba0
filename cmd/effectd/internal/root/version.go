package root

import (
	"runtime/debug"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
)

// versionCmd prints the version and build information.
type versionCmd struct{}

// Run implements the command.
func (versionCmd) Run(e *cli.Env) error {
	info, _ := debug.ReadBuildInfo()
	b := cli.NewBuildInfo(info)
	e.Show(b, func(p *cli.Page) { p.Line(b.String()) })
	return nil
}
