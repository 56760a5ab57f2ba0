package node

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/effectd/effectd/embedded"
)

// A supervisor reports the node's state to the service manager through sd_notify(3). Without a
// service manager, it does nothing.
type supervisor struct {
	log    *slog.Logger
	notify func(state string) error
	node   atomic.Pointer[embedded.Node] // nil while a node is starting or stopping
}

// report sends a status update to the service manager, and logs a warning if the update cannot be
// sent.
func (s *supervisor) report(state string) {
	if err := s.notify(state); err != nil {
		s.log.Warn("cannot notify the service manager", "state", state, "error", err)
	}
}

// notifyReady tells the service manager that the node is ready to serve requests.
func (s *supervisor) notifyReady(node *embedded.Node) {
	s.node.Store(node)
	s.report(daemon.SdNotifyReady + "\nSTATUS=" + formatReadyLine(node.Ready()))
}

// notifyStopping tells the service manager that the node is shutting down. The supervisor continues
// to ping the watchdog during shutdown, because shutdown has its own timeout.
func (s *supervisor) notifyStopping() {
	s.node.Store(nil)
	s.report(daemon.SdNotifyStopping)
}

// runWatchdog periodically pings the service manager's watchdog until ctx is canceled. It returns
// immediately if the watchdog is not enabled.
func (s *supervisor) runWatchdog(ctx context.Context) {
	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		s.log.Warn("watchdog disabled: cannot read the watchdog timeout", "error", err)
	}
	if timeout <= 0 {
		return
	}
	s.feedWatchdog(ctx, timeout/4, s.checkLive)
}

// feedWatchdog pings the watchdog once per interval, skipping the ping whenever the liveness check
// fails. A node that is not ready is still considered live, because if the service manager killed
// it, the outcomes of its in-flight effects would become unknown.
func (s *supervisor) feedWatchdog(ctx context.Context, interval time.Duration, live func(within time.Duration) error) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if err := live(interval); err != nil {
			s.log.Error("liveness check failed; skipping the watchdog ping", "error", err)
		} else {
			s.report(daemon.SdNotifyWatchdog)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// checkLive returns an error if the serving node is unresponsive.
func (s *supervisor) checkLive(within time.Duration) error {
	node := s.node.Load()
	if node == nil {
		return nil
	}
	select {
	case <-node.Done(): // the process is about to exit, or to restart the node after confirm-place
		return nil
	default:
		return node.Live(within)
	}
}
