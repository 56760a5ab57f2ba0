package connect

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/nodefile"
)

// ExternalNode returns the status of the directory's node if it uses an external server. The node
// may have been killed since it wrote that status.
func ExternalNode(h *home.Home) (nodefile.Info, bool) {
	if node, err := Node(h); err == nil && node.External {
		return node, true
	}
	return nodefile.Info{}, false
}

// LedgerKeyFile returns the file with the ledger's NATS key: the one that the node was started with,
// or else the one in the data directory. It returns "" if there is neither.
func LedgerKeyFile(h *home.Home) string {
	node, _ := ExternalNode(h)
	if _, err := os.Stat(node.NKeyFile); err == nil {
		return node.NKeyFile
	}
	return h.ExistingLedgerKeyFile()
}

// SeedFile is like [LedgerKeyFile], but prefers a credentials file that contains a seed.
func SeedFile(h *home.Home, s natsconn.Settings) string {
	if _, err := home.PublicKeyOf(s.Creds); err == nil {
		return s.Creds
	}
	return LedgerKeyFile(h)
}

// A Server describes how to connect to an external server as the ledger. Empty fields default to the
// settings of the directory's node.
type Server struct {
	URL, NKey string
	Settings  natsconn.Settings
}

// OpenLog opens the log without any user's key. The error matches [ErrNotRunning] if the server's
// address is unknown. The caller must call the returned function to close the log.
func (s Server) OpenLog(ctx context.Context, h *home.Home) (eventlog.Log, func(), error) {
	if node, ok := ExternalNode(h); ok && (s.URL == "" || s.URL == node.NATSURL) {
		s.URL, s.Settings = node.NATSURL, s.Settings.Or(node.Settings())
	}
	if s.URL == "" {
		return nil, nil, fmt.Errorf("%s: %w", h.Dir(), ErrNotRunning)
	}
	s.NKey = cmp.Or(s.NKey, SeedFile(h, s.Settings))
	if s.NKey == "" {
		return nil, nil, clierr.Hint(fmt.Errorf("%s: %w", h.Dir(), home.ErrNoLedgerKey), "copy it to %s, and repeat the command", filepath.Join(h.KeysDir(), "ledger.nk"))
	}
	return offline.OpenLogAsOwner(ctx, embedded.Options{Data: h.Dir(), Config: h.ConfigDir(), NATSURL: s.URL, NKeyFile: s.NKey, NATS: s.Settings,
		Logger: slog.New(slog.DiscardHandler)})
}
