package chaos

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A natsProxy sits between the node and the NATS server, and inspects the entries that pass through
// it.
type natsProxy struct {
	*tcpServer
	server string // address of the NATS server
	trap   *trap
}

func openNATSProxy(server string, t *trap) (*natsProxy, error) {
	l := &natsProxy{server: server, trap: t}
	var err error
	l.tcpServer, err = listen(l.serve)
	return l, err
}

// serve proxies one connection in both directions.
func (l *natsProxy) serve(node net.Conn) {
	server, err := net.Dial("tcp", l.server)
	if err != nil {
		return
	}
	end := func() {
		_ = node.Close()
		_ = server.Close()
	}
	replies := replyPipe{trap: l.trap}
	var both sync.WaitGroup
	both.Go(func() {
		defer end()
		replies.pass(node, server)
	})
	l.pass(server, node, &replies)
	end()
	both.Wait()
}

// pass forwards the node's protocol messages until either side closes or an entry is trapped.
func (l *natsProxy) pass(server io.Writer, node io.Reader, a *replyPipe) {
	in := bufio.NewReaderSize(node, 64<<10)
	for {
		head, err := in.ReadBytes('\n')
		if err != nil {
			return
		}
		words := bytes.Fields(head)
		var body []byte
		if len(words) > 2 && (string(words[0]) == "PUB" || string(words[0]) == "HPUB") {
			size, err := strconv.Atoi(string(words[len(words)-1]))
			if err != nil || size < 0 {
				return
			}
			body = make([]byte, size+len("\r\n"))
			if _, err := io.ReadFull(in, body); err != nil {
				return
			}
		}
		for _, t := range entryTypes(words, body) {
			if l.trap.hold(Offered(t)) {
				return
			}
			if b := Stored(t); l.trap.isSetAt(b) {
				a.holdAt(b)
			}
		}
		if _, err := server.Write(append(head, body...)); err != nil {
			return
		}
	}
}

// entryTypes returns the event types in a published entry, or nil for any other message.
func entryTypes(words [][]byte, body []byte) (types []events.Type) {
	if string(words[0]) != "HPUB" || string(words[1]) != wire.LogSubject {
		return nil
	}
	header, err := strconv.Atoi(string(words[len(words)-2]))
	if err != nil || header < 0 || header > len(body)-2 {
		return nil
	}
	entry, err := events.Open(body[header : len(body)-2])
	if err != nil {
		return nil
	}
	for i := range entry.Events {
		types = append(types, entry.Events[i].Type)
	}
	return types
}

// A replyPipe forwards traffic from the server to the node. After the node has published a trapped
// entry, the pipe buffers all traffic instead. The boundary is reached when the buffer contains the
// log's acknowledgement.
type replyPipe struct {
	trap     *trap
	mu       sync.Mutex
	at       Boundary // if empty, all traffic passes
	buffered []byte
}

func (a *replyPipe) holdAt(b Boundary) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.at = b
}

// ackPrefix is the start of the log's publish acknowledgement.
var ackPrefix = fmt.Appendf(nil, `{"stream":%q,`, wire.LogStream)

func (a *replyPipe) pass(node io.Writer, server io.Reader) {
	buf := make([]byte, 64<<10)
	for {
		n, err := server.Read(buf)
		if at := a.buffer(buf[:n]); at == "" {
			if _, err := node.Write(buf[:n]); err != nil {
				return
			}
		} else if bytes.Contains(a.buffered, ackPrefix) && a.trap.hold(at) {
			return
		}
		if err != nil {
			return
		}
	}
}

// buffer appends part to the buffer if a boundary is set, and returns the boundary.
func (a *replyPipe) buffer(part []byte) (at Boundary) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.at != "" {
		a.buffered = append(a.buffered, part...)
	}
	return a.at
}
