package main

import "runtime/debug"

// versionCmd prints the version and build information.
type versionCmd struct{}

// Run implements the command.
func (versionCmd) Run(e *env) error {
	info, _ := debug.ReadBuildInfo()
	b := newBuildInfo(info)
	e.Show(b, func(p *page) { p.Line(b.String()) })
	return nil
}
