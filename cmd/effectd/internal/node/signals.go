package node

import (
	"context"
	"log/slog"
	"os"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded"
)

// handleSignals handles the first signal together with all that are waiting behind it.
func handleSignals(ctx context.Context, node *embedded.Node, log *slog.Logger, first os.Signal, waiting <-chan os.Signal) {
	received := map[os.Signal]bool{first: true}
	for range len(waiting) {
		received[<-waiting] = true
	}
	if received[cli.RequestSignal] {
		if err := node.ApplyRequests(ctx); err != nil {
			log.Error("cannot apply a command's change", "err", err)
		}
	}
	if !received[cli.ReloadSignal] {
		return
	}
	if err := node.Reload(ctx); err != nil {
		log.Error("reload failed; keeping the previous configuration", "err", err)
	} else {
		log.Info("reloaded")
	}
}
