package natsserver

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events/wire"
)

func openFrames(t *testing.T, s *Server, svc Service) *Frames {
	t.Helper()
	f, err := s.Frames(svc)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// Raw frames are delivered like ordinary messages, and writes fail after Close.
func TestRawFramesAreDeliveredAsMessages(t *testing.T) {
	s := startServer(t)
	nc, err := s.Conn(t.Context(), Ledger)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	inbox := nc.NewInbox()
	heard, err := nc.SubscribeSync(inbox)
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	f := openFrames(t, s, Ledger)
	if _, err := fmt.Fprintf(f, "PUB %[1]s 3\r\none\r\nHPUB %[1]s 18 21\r\nNATS/1.0\r\na: b\r\n\r\ntwo\r\n", inbox); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"one", "two"} {
		m, err := heard.NextMsg(waitTimeout)
		if err != nil || string(m.Data) != want || want == "two" && m.Header.Get("a") != "b" {
			t.Fatalf("%v: %v, want %s", err, m, want)
		}
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	if _, err := f.Write([]byte("PING\r\n")); err == nil {
		t.Error("Write succeeded after Close")
	}
}

// Frames are subject to the service's permissions, and a permission violation closes the connection
// (invariant N2).
func TestFramesEnforcePermissions(t *testing.T) {
	f := openFrames(t, startServer(t), Answer)
	if _, err := fmt.Fprintf(f, "PUB %s 0\r\n\r\n", wire.LogSubject); err != nil {
		t.Fatal(err)
	}
	<-f.ended
	if _, err := f.Write([]byte("PING\r\n")); err == nil || !strings.Contains(err.Error(), "Permissions Violation") {
		t.Errorf("the error does not report the violation: %v", err)
	}
}

// The connection replies to the server's pings.
func TestFramesAnswerPings(t *testing.T) {
	ours, server := net.Pipe()
	f := &Frames{conn: ours, in: bufio.NewReader(ours), ended: make(chan struct{})}
	go f.readLoop()
	// Simulate an expired deadline from an earlier write.
	if err := ours.SetWriteDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(server, "INFO {}\r\nPING\r\n"); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(server).ReadString('\n'); line != "PONG\r\n" {
		t.Errorf("%q, %v", line, err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
}
