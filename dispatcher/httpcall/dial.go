package httpcall

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
)

// dial opens a connection to the origin by setting up TCP, the proxy tunnel and TLS, in that order.
// None of these steps sends any part of the request.
func dial(ctx context.Context, to origin, opts Options) (*connection, error) {
	client := opts.Client
	first, step := to, "connect"
	if client.Proxy != nil {
		first, step = originFromURL(client.Proxy), "connect to the proxy"
	}
	dialer := net.Dialer{KeepAlive: -1}
	raw, err := dialer.DialContext(ctx, "tcp", first.address)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", step, err)
	}
	tcp := &countingConn{Conn: raw}
	c := &connection{tcp: tcp, stream: tcp, origin: client.getOriginState(to)}
	if err = raw.SetDeadline(opts.Deadline); err != nil {
		err = fmt.Errorf("set the deadline: %w", err)
	}
	if err == nil && client.Proxy != nil {
		err = c.openTunnel(ctx, to, opts)
	}
	if err == nil && to.https {
		err = c.handshake(ctx, to, opts)
	}
	if err != nil {
		c.close(false)
		return nil, err
	}
	return c, nil
}

// openTunnel asks the connected proxy to open a tunnel to the origin.
func (c *connection) openTunnel(ctx context.Context, to origin, opts Options) error {
	defer context.AfterFunc(ctx, c.interrupt)()
	request := "CONNECT " + to.address + " HTTP/1.1\r\nHost: " + to.address + "\r\nUser-Agent: effectd\r\n"
	if auth := opts.Client.ProxyAuth; auth != "" {
		request += "Proxy-Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(auth)) + "\r\n"
	}
	if _, err := c.stream.Write([]byte(request + "\r\n")); err != nil {
		return fmt.Errorf("send CONNECT to the proxy: %w", err)
	}
	in := &limitedReader{r: c.stream, left: opts.MaxHead}
	buffer := bufio.NewReader(in)
	response, err := readFinalResponseHeaders(buffer, http.MethodConnect)
	switch {
	case err != nil:
		return fmt.Errorf("read the proxy's response to CONNECT: %w", classifyReadError(in, err))
	case response.StatusCode == http.StatusProxyAuthRequired:
		return errors.New("the proxy refused the CONNECT request with status 407 (authentication required); check the proxy_auth setting")
	case response.StatusCode > 299:
		return fmt.Errorf("the proxy refused the CONNECT request with status %d", response.StatusCode)
	case buffer.Buffered() > 0:
		return fmt.Errorf("read the proxy's response to CONNECT: %w", errTrailingBytes)
	}
	return nil
}

// handshake starts TLS with the origin, and resumes a session if the client has one. crypto/tls
// never sends early data over TCP, so even a resumed handshake contains no part of the request.
func (c *connection) handshake(ctx context.Context, to origin, opts Options) error {
	client := opts.Client
	secure := tls.Client(c.stream, &tls.Config{
		ServerName:         to.host,
		RootCAs:            cmp.Or(client.RootCAs, opts.RootCAs),
		MinVersion:         tls.VersionTLS12,
		NextProtos:         []string{"http/1.1"},
		ClientSessionCache: c.origin.sessions,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			c.certificateRequested = true
			return cmp.Or(client.Certificate, &tls.Certificate{}), nil
		},
	})
	if err := secure.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("TLS handshake: %w", err)
	}
	c.stream = secure
	if secure.ConnectionState().Version < tls.VersionTLS13 {
		// Before TLS 1.3, a completed handshake proves that the server has accepted the client
		// certificate.
		c.certificateRequested = false
	}
	return nil
}
