package leadership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"golang.org/x/mod/semver"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// programHeader is set on heartbeats and probe replies. Releases up to 0.10.0 omit it.
const programHeader = "Effectd-Program"

// isEarlier reports whether a program is of an earlier release than another. One without a version is.
func isEarlier(program, than string) bool {
	version := func(p string) string { return "v" + strings.TrimPrefix(p, "effectd/") }
	return semver.Compare(version(program), version(than)) < 0
}

// FindOlderNodes listens for a few heartbeats, and returns the names of the running nodes of an earlier
// release. A standby of version 0.1.0 sends nothing, and is not found.
func FindOlderNodes(ctx context.Context, peers Peers, self Identity) ([]string, error) {
	var mu sync.Mutex
	found := map[string]bool{}
	note := func(node string, h nats.Header) {
		mu.Lock()
		defer mu.Unlock()
		if isEarlier(h.Get(programHeader), self.Program) {
			found[node] = true
		}
	}
	unsubscribe, err := peers.Subscribe(wire.NodeSubject(self.LedgerID, wire.NodeBeatVerb), func(msg *nats.Msg) {
		if beat, refusal := wire.Decode[wire.NodeBeat](msg.Data); refusal == nil {
			note(beat.Node, msg.Header)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("listen for older nodes: %w", err)
	}
	defer unsubscribe()
	for range 4 { // a stall of the machine silences its nodes too, and uses up only one of these waits
		wait.For(ctx, idleBeatInterval)
	}

	probing, cancel := context.WithTimeout(ctx, defaultLeaderTimeout)
	defer cancel()
	msg, err := peers.RequestWithContext(probing, wire.NodeSubject(self.LedgerID, wire.NodeAlive), []byte(probeBody))
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case errors.Is(err, nats.ErrNoResponders):
	case err != nil: // a stalled leader is still subscribed
		note("a leader that does not reply", nil)
	default:
		leader, _ := wire.Decode[wire.AliveReply](msg.Data) // it runs, whatever its name is
		note(leader.Node, msg.Header)
	}
	mu.Lock()
	defer mu.Unlock()
	return slices.Sorted(maps.Keys(found)), nil
}
