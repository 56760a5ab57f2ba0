package porttest

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// The port is never assigned to another socket, can be bound repeatedly, and refuses connections
// while no server listens.
func TestFree(t *testing.T) {
	port := Free(t)
	address := fmt.Sprintf("127.0.0.1:%d", port)
	for range 3 {
		if c, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatal(c, err)
		}
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		l.Close()
	}
	// 20,000 is more than the number of ephemeral ports
	for range tiertest.Pick(500, 20_000, 20_000) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if l.Addr().(*net.TCPAddr).Port == port {
			t.Fatal("the reserved port was assigned to another listener")
		}
		l.Close()
	}
}
