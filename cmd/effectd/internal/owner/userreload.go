package owner

import (
	"errors"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

// applyUser makes the running node load a changed user. With `reload`, the node loads all of its
// files, unless it applies them by revision. The boolean result is false if no node is running.
func applyUser(e *cli.Env, h *home.Home, change *nodectl.Change, r home.Request, reload bool) (nodefile.Info, bool, error) {
	users, err := h.Users()
	if err != nil {
		return nodefile.Info{}, false, err
	}
	change.State(home.UserEdit(users, r))
	node, _ := connect.Node(h) // the next call reports an error
	if digest := events.DigestOf(users); reload && !node.Watch {
		node, err = nodectl.Reload(e, h, func(r nodefile.Info) bool { return r.UsersSHA256 == digest })
	} else {
		node, err = nodectl.RequestChange(e, h, r)
		node.Loaded, node.Warnings = nil, nil // they describe an earlier reload
	}
	if errors.Is(err, connect.ErrNotRunning) {
		change.Defer()
		return nodefile.Info{}, false, nil
	}
	e.NoteEach("warning: %s", node.Warnings)
	return node, err == nil, err
}

// printLoaded lists the changes that a reload recorded in the log.
func printLoaded(p *cli.Page, loaded []string) {
	for _, change := range loaded {
		p.Field("loaded", change)
	}
}
