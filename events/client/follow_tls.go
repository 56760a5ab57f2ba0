package client

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json/v2"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// This file lets a client follow a node that may or may not use TLS. nats.go requires TLS of every
// server once it has a TLS configuration, so the dialer then makes the handshake itself.

// asksForTLS reports whether nats.go will insist on TLS, or cannot begin with the server's INFO.
func asksForTLS(o *nats.Options) bool {
	for _, server := range o.Servers {
		if scheme, _, hasScheme := strings.Cut(server, "://"); hasScheme && scheme != "nats" {
			return true
		}
	}
	return o.Secure || o.TLSHandshakeFirst || o.TLSConfig != nil || o.RootCAsCB != nil || o.TLSCertCB != nil
}

// SkipTLSHandshake tells nats.go that Dial has made any handshake.
func (d *nodeDialer) SkipTLSHandshake() bool { return d.tls != nil && !asksForTLS(d.options) }

// SkipTLSHandshake forwards to a [nodeDialer].
func (d closingDialer) SkipTLSHandshake() bool {
	inner, followsNode := d.CustomDialer.(*nodeDialer)
	return followsNode && inner.SkipTLSHandshake()
}

// connect dials a server. If nats.go leaves the handshake to the dialer, it starts TLS if the server requires it.
func (d *nodeDialer) connect(network, address string) (net.Conn, error) {
	conn, err := d.Dialer.Dial(network, address)
	if err != nil || !d.SkipTLSHandshake() {
		return conn, err
	}
	config := d.tls.Clone()
	host, _, _ := net.SplitHostPort(address)
	config.ServerName = cmp.Or(config.ServerName, host)
	greeted, err := startTLSIfRequired(conn, config, cmp.Or(d.options.Timeout, nats.DefaultTimeout))
	if err != nil {
		_ = conn.Close()
	}
	return greeted, err
}

// maxInfoBytes limits the first line that a server sends.
const maxInfoBytes = 1 << 20

func startTLSIfRequired(conn net.Conn, config *tls.Config, timeout time.Duration) (net.Conn, error) {
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil { //nolint:forbidigo // nats.go replaces this deadline
		return nil, err
	}
	var received bytes.Buffer
	line, err := bufio.NewReader(io.TeeReader(io.LimitReader(conn, maxInfoBytes), &received)).ReadBytes('\n')
	if err != nil {
		return nil, err
	}
	var info struct {
		TLSRequired bool `json:"tls_required"`
	}
	// nats.go is told to skip the handshake, so a line that it reads differently must not pass.
	if err := json.Unmarshal(line[bytes.IndexByte(line, ' ')+1:], &info, json.MatchCaseInsensitiveNames(true)); err != nil {
		return nil, nats.ErrNoInfoReceived
	}
	if !info.TLSRequired {
		return greetedConn{conn, io.MultiReader(&received, conn)}, nil
	}
	secure := tls.Client(conn, config)
	if err := secure.Handshake(); err != nil {
		return nil, fmt.Errorf("%w: %w", nats.ErrTLS, err)
	}
	return greetedConn{secure, io.MultiReader(bytes.NewReader(line), secure)}, nil
}

// A greetedConn repeats the INFO that the dialer has read.
type greetedConn struct {
	net.Conn
	reader io.Reader
}

func (c greetedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
