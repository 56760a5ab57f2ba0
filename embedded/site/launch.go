package site

import (
	"path/filepath"

	"github.com/effectd/effectd/embedded/home"
)

// LaunchOf returns the description of a node that runs with the options, which must have their defaults.
func LaunchOf(o Options, h *home.Home) home.Launch {
	l := home.Launch{Config: h.ConfigName(), API: o.API, Metrics: o.Metrics, LogFormat: o.Private.LogFormat, Watch: o.Watch, External: o.NATSURL != ""}
	if o.Listen != defaultListen && !l.External {
		l.Listen = o.Listen
	}
	switch {
	case o.Console == "":
		l.Console = "off"
	case !o.ConsoleAnyPort:
		l.Console = o.Console
	}
	if o.Backup != "" {
		l.Backup = home.AbsoluteLocation(o.Backup)
	}
	anchor := home.AbsoluteLocation(AnchorDir(o, h))
	if inside, err := filepath.Rel(home.AbsoluteLocation(h.Dir()), anchor); err != nil || !filepath.IsLocal(inside) {
		l.Anchor = anchor
	}
	return l
}
