package sockettest

import (
	"net"
	"testing"
)

// Without precautions, the kernel delivers a killed process's request, and the link shows that.
func TestLinkDeliversTheRequestOfAKilledProcess(t *testing.T) {
	if address := ChildArgument(); address != "" {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		conn.Write(make([]byte, RequestSize))
		conn.Read(make([]byte, 1))
		return
	}
	service, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer service.Close()
	link := StartLink(t, service.Addr().String())
	link.Lose()
	kill := StartChild(t, link.Address)
	link.AwaitStuck(1)
	kill()
	if got := link.Restore(); got != 1 {
		t.Errorf("delivered requests = %d, want 1", got)
	}
}
