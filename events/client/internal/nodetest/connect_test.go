package nodetest

import (
	"net"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/client"
)

// stallingDialer sends the first connection to a listener that never responds.
type stallingDialer struct {
	silent net.Listener
	dials  int
}

func (s *stallingDialer) Dial(network, address string) (net.Conn, error) {
	s.dials++
	if s.dials == 1 {
		address = s.silent.Addr().String()
	}
	return net.Dial(network, address)
}

// Dial retries after a handshake timeout.
func TestDialRetriesHandshakeTimeout(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	l, way := startFakeLedger(t), &stallingDialer{silent: silent}
	c, err := client.Dial(l.url, l.seedFile, "main", "producer", nats.SetCustomDialer(way))
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if way.dials < 2 {
		t.Error("the first connection attempt did not time out")
	}
}
