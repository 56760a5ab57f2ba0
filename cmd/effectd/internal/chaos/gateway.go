package chaos

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"
)

// A gateway is an HTTP proxy between the node and the service. It counts how many times each effect
// is sent (invariant H2).
type gateway struct {
	*tcpServer
	origin   url.URL // scheme and host of the service
	method   string  // HTTP method that the contract uses to send an effect
	key      string  // name of the idempotency key header
	omitsKey bool    // the service does not receive the key header
	trap     *trap
	http     *http.Client

	mu       sync.Mutex
	started  map[string]int // number of sends started, by idempotency key
	done     map[string]int // number of sends that the service responded to, by idempotency key
	dropNext bool           // whether to drop the response to the next send
}

// Limits on a single HTTP call.
const (
	maxBody        = 16 << 20
	serviceTimeout = time.Minute
)

func openGateway(s requestSpec, t *trap) (*gateway, error) {
	g := &gateway{origin: url.URL{Scheme: s.url.Scheme, Host: s.url.Host}, method: s.method, key: s.key, omitsKey: s.omitsKey, trap: t,
		started: map[string]int{}, done: map[string]int{}}
	g.http = &http.Client{Timeout: serviceTimeout, Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	var err error
	g.tcpServer, err = listen(g.serve)
	return g, err
}

// dropNextResponse makes the gateway discard the response to the next send, after the service has
// processed it.
func (g *gateway) dropNextResponse() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dropNext = true
}

// sendCounts returns the number of sends that were started with the given idempotency key, and the
// number of them that the service responded to.
func (g *gateway) sendCounts(key string) (begun, done int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.started[key], g.done[key]
}

// serve handles one request from the node. If a fault is injected, all that the node sees is a
// closed connection.
func (g *gateway) serve(node net.Conn) {
	if g.trap.blockIfArmed(Connected) {
		return
	}
	request, err := http.ReadRequest(bufio.NewReader(node))
	if err != nil {
		return
	}
	if key := request.Header.Get(g.key); key != "" && request.Method == g.method {
		g.handleSend(node, request, key)
	} else {
		g.handleQuery(node, request)
	}
}

func (g *gateway) handleSend(node net.Conn, request *http.Request, key string) {
	g.mu.Lock()
	g.started[key]++
	g.mu.Unlock()
	if g.trap.blockIfArmed(Asked) {
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(nil, request.Body, maxBody))
	if err != nil || g.trap.blockIfArmed(Received) {
		return
	}
	response, err := g.forward(request, body)
	if err != nil || g.recordResponse(key) || g.trap.blockIfArmed(Done) {
		return
	}
	half := len(response) / 2
	if _, err := node.Write(response[:half]); err != nil || g.trap.blockIfArmed(Half) {
		return
	}
	_, _ = node.Write(response[half:])
}

// recordResponse counts a response from the service and reports whether to drop it.
func (g *gateway) recordResponse(key string) (lost bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.done[key]++
	lost, g.dropNext = g.dropNext, false
	return lost
}

func (g *gateway) handleQuery(node net.Conn, request *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(nil, request.Body, maxBody))
	if err != nil || g.trap.blockIfArmed(Questioned) {
		return
	}
	response, err := g.forward(request, body)
	if err != nil || g.trap.blockIfArmed(Found) {
		return
	}
	_, _ = node.Write(response)
}

// forward sends a request to the service and returns the response in wire format.
func (g *gateway) forward(request *http.Request, body []byte) ([]byte, error) {
	out := request.Clone(request.Context())
	if g.omitsKey {
		out.Header.Del(g.key)
	}
	out.RequestURI, out.Host = "", g.origin.Host
	out.URL.Scheme, out.URL.Host = g.origin.Scheme, g.origin.Host
	out.Body, out.GetBody, out.ContentLength, out.TransferEncoding = io.NopCloser(bytes.NewReader(body)), nil, int64(len(body)), nil
	if len(body) == 0 {
		out.Body = http.NoBody
	}
	response, err := g.http.Do(out)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	content, err := io.ReadAll(http.MaxBytesReader(nil, response.Body, maxBody))
	if err != nil {
		return nil, err
	}
	response.Body, response.ContentLength, response.TransferEncoding = io.NopCloser(bytes.NewReader(content)), int64(len(content)), nil
	response.Close, response.Proto, response.ProtoMajor, response.ProtoMinor = true, "HTTP/1.1", 1, 1
	var wire bytes.Buffer
	err = response.Write(&wire)
	return wire.Bytes(), err
}
