package node

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"
)

// The watchdog is fed only while the liveness check passes.
func TestWatchdogIsFedOnlyWhileLive(t *testing.T) {
	t.Parallel()
	states := make(chan string, 1)
	s := &supervisor{log: slog.New(slog.DiscardHandler), notify: func(state string) error {
		select {
		case states <- state:
		default:
		}
		return nil
	}}
	ctx, cancel := context.WithCancel(t.Context())
	asked, answers, ended := make(chan bool), make(chan error), make(chan bool)
	go func() {
		defer close(ended)
		s.feedWatchdog(ctx, time.Millisecond, func(time.Duration) error { asked <- true; return <-answers })
	}()
	for range 3 {
		<-asked
		answers <- errors.New("it hangs")
	}
	<-asked // a new check has started, so the previous one has finished
	if len(states) > 0 {
		t.Errorf("sent %s while the node hangs", <-states)
	}
	answers <- nil
	if state := <-states; state != "WATCHDOG=1" {
		t.Errorf("sent %s", state)
	}
	cancel()
	for done := false; !done; {
		select {
		case <-asked:
			answers <- nil
		case <-ended:
			done = true
		}
	}
}
