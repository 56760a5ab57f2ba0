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
func (p *natsProxy) serve(node net.Conn) {
	server, err := net.Dial("tcp", p.server)
	if err != nil {
		return
	}
	end := func() {
		_ = node.Close()
		_ = server.Close()
	}
	replies := replyPipe{trap: p.trap}
	var both sync.WaitGroup
	both.Go(func() {
		defer end()
		replies.forward(node, server)
	})
	p.forward(server, node, &replies)
	end()
	both.Wait()
}

// forward copies NATS protocol messages from the node to the server, until either side closes the
// connection or the trap blocks a log entry.
func (p *natsProxy) forward(server io.Writer, node io.Reader, a *replyPipe) {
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
		for _, t := range parseEventTypes(words, body) {
			if p.trap.blockIfArmed(Offered(t)) {
				return
			}
			if b := Stored(t); p.trap.isSetAt(b) {
				a.blockAtBoundary(b)
			}
		}
		if _, err := server.Write(append(head, body...)); err != nil {
			return
		}
	}
}

// parseEventTypes returns the event types in a published entry, or nil for any other message.
func parseEventTypes(words [][]byte, body []byte) (types []events.Type) {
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

// A replyPipe forwards traffic from the NATS server to the node. Once the node has published the
// entry that the trap is waiting for, the pipe buffers the traffic instead of forwarding it. The
// boundary counts as reached when the server's acknowledgement of that entry appears in the buffer.
type replyPipe struct {
	trap     *trap
	mu       sync.Mutex
	at       Boundary // boundary at which to block; if empty, all traffic is forwarded
	buffered []byte
}

func (p *replyPipe) blockAtBoundary(b Boundary) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.at = b
}

// ackPrefix is the prefix of the acknowledgement that JetStream sends for a message published to
// the log.
var ackPrefix = fmt.Appendf(nil, `{"stream":%q,`, wire.LogStream)

func (p *replyPipe) forward(node io.Writer, server io.Reader) {
	buf := make([]byte, 64<<10)
	for {
		n, err := server.Read(buf)
		if at := p.bufferIfBlocked(buf[:n]); at == "" {
			if _, err := node.Write(buf[:n]); err != nil {
				return
			}
		} else if bytes.Contains(p.buffered, ackPrefix) && p.trap.blockIfArmed(at) {
			return
		}
		if err != nil {
			return
		}
	}
}

// bufferIfBlocked returns the boundary at which the pipe is set to block, or "" if there is none.
// If there is one, it also appends `part` to the buffered data.
func (p *replyPipe) bufferIfBlocked(part []byte) (at Boundary) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at != "" {
		p.buffered = append(p.buffered, part...)
	}
	return p.at
}
