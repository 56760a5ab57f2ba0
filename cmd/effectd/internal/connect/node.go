package connect

import (
	"errors"
	"fmt"
	"os"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/nodefile"
)

// ErrNotRunning is returned when a command requires a node but none is running in the data
// directory.
var ErrNotRunning = errors.New("no node is running in this data directory")

// Node reads the file in which a node publishes its address and status in the data directory. The
// file is left behind if the node is killed, so a successful call does not prove that the node is
// running.
func Node(h *home.Home) (nodefile.Info, error) {
	node, err := nodefile.Read(h.Dir())
	if errors.Is(err, os.ErrNotExist) {
		return node, clierr.Hint(fmt.Errorf("%s: %w", h.Dir(), ErrNotRunning), "start a node: effectd serve --data %s%s", display.ShellWord(h.Dir()), ConfigFlag(h.Dir()))
	}
	return node, err
}

// ConfigFlag returns " --config DIR" if the node of a data directory last ran with that flag, or else "".
func ConfigFlag(data string) string {
	h, err := home.Open(data, "")
	if err != nil || h.LoadedConfigDir() == "" {
		return ""
	}
	return " --config " + display.ShellWord(h.LoadedConfigDir())
}
