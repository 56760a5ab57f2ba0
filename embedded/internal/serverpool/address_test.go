package serverpool

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// listenFrozen returns an address at which only the kernel accepts connections.
func listenFrozen(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

// A hastyDialer fails the handshake with a frozen address at once, so that no test waits for it.
type hastyDialer struct {
	nats.CustomDialer
	frozen map[string]bool
}

func (d hastyDialer) Dial(network, address string) (net.Conn, error) {
	socket, err := d.CustomDialer.Dial(network, address)
	if err == nil && d.frozen[socket.RemoteAddr().String()] {
		return frozenSocket{socket}, nil
	}
	return socket, err
}

type frozenSocket struct{ net.Conn }

func (frozenSocket) Read([]byte) (int, error) { return 0, os.ErrDeadlineExceeded }

func TestFrozenAddressesDoNotHideTheOthers(t *testing.T) {
	t.Parallel()
	sites, _ := startSites(t, healthy, healthy)
	frozen := []string{listenFrozen(t), listenFrozen(t)}
	hurry := func(o *nats.Options) error {
		o.CustomDialer = hastyDialer{o.CustomDialer, map[string]bool{frozen[0]: true, frozen[1]: true}}
		return nil
	}
	dial := func(_ context.Context, urls string, more ...nats.Option) (*nats.Conn, error) {
		conn, err := nats.Connect(urls, append(append([]nats.Option{nats.Timeout(time.Minute), nats.MaxReconnects(-1)}, more...), hurry)...)
		t.Cleanup(conn.Close)
		return conn, err
	}
	open := func(addresses ...string) (*Pool, error) {
		return Open(t.Context(), Config{URLs: "nats://127.0.0.1:1", DialLedger: dial, timers: timers{dial: time.Minute},
			resolve: func(string) []string { return addresses }})
	}
	if _, err := open(frozen...); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("with only frozen addresses: error = %v, want a timeout", err)
	}
	p, err := open(frozen[0], frozen[1], sites[0].Addr().String(), sites[1].Addr().String())
	if err != nil {
		t.Fatalf("error = %v, want a connection to the third address", err)
	}
	n := &node{Pool: p, t: t}
	n.companion, n.listener = n.must(p.DialCompanion(t.Context(), dial)), n.must(p.Dial(t.Context(), dial))
	n.awaitServer(is("s0"))
	sites[0].Stop()
	n.awaitServer(is("s1"))
}

func TestFrozenServerDoesNotUseUpTheCallersTimeout(t *testing.T) {
	t.Parallel()
	dial := func(_ context.Context, urls string, more ...nats.Option) (*nats.Conn, error) {
		return nats.Connect(urls, append([]nats.Option{nats.Timeout(time.Hour)}, more...)...)
	}
	_, err := Open(t.Context(), Config{URLs: listenFrozen(t), DialLedger: dial, Logger: slog.New(slog.DiscardHandler),
		timers: timers{dial: 10 * time.Millisecond}})
	if timeout, ok := errors.AsType[net.Error](err); !ok || !timeout.Timeout() {
		t.Errorf("error = %v, want a timeout", err)
	}
}
