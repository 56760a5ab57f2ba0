package natscall

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/dispatcher/socket/sockettest"
	"github.com/effectd/effectd/events"
)

// newLossyCall returns a call through the link at the address, which drops its packets.
func newLossyCall(address string) (Call, Options) {
	call := newTestCall()
	call.Body = make([]byte, sockettest.RequestSize)
	return call, Options{Now: time.Now, Deadline: time.Now().Add(time.Minute),
		Connect: func(_ context.Context, opts ...nats.Option) (*nats.Conn, error) {
			return nats.Connect(address, append([]nats.Option{nats.UserInfo("asker", "p"), nats.Timeout(time.Minute)}, opts...)...)
		}}
}

func startLossyServer(t *testing.T) *sockettest.Link {
	s := startServer(t)
	startExecutor(t, s, func(*nats.Msg) {})
	link := sockettest.StartLink(t, s.Addr().String())
	link.Lose()
	return link
}

// The kernel does not deliver a request after its process has been killed (invariant N5).
func TestUnsentRequestDiesWithTheProcess(t *testing.T) {
	for name, isPreopened := range map[string]bool{"new": false, "preopened": true} {
		t.Run(name, func(t *testing.T) {
			address := sockettest.ChildArgument()
			if address == "" {
				link := startLossyServer(t)
				link.WantDiscarded(sockettest.StartChild(t, link.Address))
				return
			}
			call, opts := newLossyCall(address)
			var conn *Conn
			if isPreopened {
				conn, _ = Connect(t.Context(), subject, opts)
			}
			conn.Do(t.Context(), call, opts)
		})
	}
}

// The kernel gives up on a request soon after its deadline, even if the process does not act. The
// clock stands for a frozen process: the deadline is near, but its timers fire a minute later.
func TestKernelGivesUpAfterTheDeadline(t *testing.T) {
	call, opts := newLossyCall(startLossyServer(t).Address)
	opts.Now = func() time.Time { return opts.Deadline.Add(-time.Millisecond) }
	wantResult(t, Do(t.Context(), call, opts), Lost, events.ReasonResponseLost, "")
}
