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

// forward forwards the node's protocol messages until either side closes or an entry is trapped.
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
		for _, t := range entryTypes(words, body) {
			if p.trap.hold(Offered(t)) {
				return
			}
			if b := Stored(t); p.trap.isSetAt(b) {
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

func (p *replyPipe) holdAt(b Boundary) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.at = b
}

// ackPrefix is the start of the log's publish acknowledgement.
var ackPrefix = fmt.Appendf(nil, `{"stream":%q,`, wire.LogStream)

func (p *replyPipe) forward(node io.Writer, server io.Reader) {
	buf := make([]byte, 64<<10)
	for {
		n, err := server.Read(buf)
		if at := p.buffer(buf[:n]); at == "" {
			if _, err := node.Write(buf[:n]); err != nil {
				return
			}
		} else if bytes.Contains(p.buffered, ackPrefix) && p.trap.hold(at) {
			return
		}
		if err != nil {
			return
		}
	}
}

// buffer appends part to the buffer if a boundary is set, and returns the boundary.
func (p *replyPipe) buffer(part []byte) (at Boundary) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at != "" {
		p.buffered = append(p.buffered, part...)
	}
	return p.at
}
