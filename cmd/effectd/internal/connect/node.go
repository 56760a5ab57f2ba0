package connect

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/natsconn"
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
		return node, clierr.Hint(fmt.Errorf("%s: %w", h.Dir(), ErrNotRunning), "start a node: %s", ServeCommand(h))
	}
	return node, err
}

// ServeCommand returns the command that starts the node of a data directory.
func ServeCommand(h *home.Home) string {
	return "effectd serve --data " + hint.Quote(h.Dir()) + ConfigFlag(h.Dir()) + serverFlags(h.Dir()) + apiFlag(h.Dir())
}

// apiFlag returns " --api HOST:PORT" if a killed node served the HTTP API on an address of its own,
// where its clients still expect it. The node's file has only the public URL, so the address is a
// placeholder unless that URL is a local one.
func apiFlag(data string) string {
	node, err := nodefile.Read(data)
	if err != nil || node.APIURL == "" {
		return ""
	}
	address, isLocal := strings.CutPrefix(node.APIURL, "http://")
	_, port, _ := net.SplitHostPort(address)
	switch {
	case isLocal && !strings.HasSuffix(node.LocalURL, ":"+port) && node.APIURL != node.Console:
		return " --api " + hint.Quote(address)
	case node.Console == "":
		return " --api HOST:PORT"
	}
	return ""
}

// serverFlags returns the flags with which a directory's node connects to an external server, or ""
// if it has none. Only a killed node leaves its settings behind, so otherwise URL is a placeholder.
func serverFlags(data string) string {
	h, err := home.Open(data, "")
	if err != nil || !h.Elsewhere() {
		return ""
	}
	node, err := nodefile.Read(h.Dir())
	if err != nil || !node.External {
		key := h.ExistingLedgerKeyFile()
		node = nodefile.Info{NATSURL: "URL", NKeyFile: cmp.Or(key, "FILE")}
		if _, err := os.Stat(natsconn.CredsFile(key)); key != "" && err == nil {
			node.Creds = natsconn.CredsFile(key)
		}
	}
	return FormatServerFlags(node.NATSURL, node.NKeyFile, node.Settings())
}

// FormatServerFlags returns the flags that connect to a server, each preceded by a space.
func FormatServerFlags(url, nkey string, s natsconn.Settings) (text string) {
	if nkey == s.Creds {
		nkey = ""
	}
	for _, flag := range [][2]string{{"nats", url}, {"nkey", nkey}, {"creds", s.Creds}, {"tls-ca", s.CA}, {"tls-cert", s.Cert}, {"tls-key", s.Key}, {"js-domain", s.Domain}} {
		if flag[1] != "" {
			text += " --" + flag[0] + " " + hint.Quote(flag[1])
		}
	}
	return text
}

// ConfigFlag returns " --config DIR" if the node of a data directory last ran with that flag, or else "".
func ConfigFlag(data string) string {
	h, err := home.Open(data, "")
	if err != nil || h.LoadedConfigDir() == "" {
		return ""
	}
	return " --config " + hint.Quote(h.LoadedConfigDir())
}
