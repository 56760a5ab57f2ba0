package main

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/effectd/effectd/embedded"
)

// supervisor is the service manager that has started this process, by sd_notify(3). Where none
// has, nobody is told anything.
type supervisor struct {
	log    *slog.Logger
	notify func(state string) error
	node   atomic.Pointer[embedded.Node] // the one that serves; nil while one starts
}

// tell says how the service stands.
func (s *supervisor) tell(state string) {
	if err := s.notify(state); err != nil {
		s.log.Warn("the service manager cannot be told how this node stands", "state", state, "error", err)
	}
}

// serves says that a node does.
func (s *supervisor) serves(node *embedded.Node) {
	s.node.Store(node)
	s.tell(daemon.SdNotifyReady + "\nSTATUS=" + readyWords(node.Ready()))
}

// stops says that the node ends what it has begun. How long that takes is bound elsewhere, so the
// watchdog is fed meanwhile.
func (s *supervisor) stops() {
	s.node.Store(nil)
	s.tell(daemon.SdNotifyStopping)
}

// watch feeds the watchdog, if there is one, until ctx ends.
func (s *supervisor) watch(ctx context.Context) {
	bound, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		s.log.Warn("there is no watchdog: its time cannot be read", "error", err)
	}
	if bound <= 0 {
		return
	}
	s.feed(ctx, bound/4, s.live)
}

// feed tells the watchdog every so often that the process lives, while it does. To be killed is
// not harmless, since what is being sent then becomes unknown: a node that merely cannot do
// its part goes on living.
func (s *supervisor) feed(ctx context.Context, every time.Duration, live func(within time.Duration) error) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		if err := live(every); err != nil {
			s.log.Error("the watchdog is not fed", "error", err)
		} else {
			s.tell(daemon.SdNotifyWatchdog)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// live is whether the node that serves lives.
func (s *supervisor) live(within time.Duration) error {
	node := s.node.Load()
	if node == nil {
		return nil
	}
	select {
	case <-node.Done(): // the process exits, or starts another node as after confirm-place
		return nil
	default:
		return node.Live(within)
	}
}
