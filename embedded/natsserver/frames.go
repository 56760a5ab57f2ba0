package natsserver

import (
	"bufio"
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// Frames is an in-process connection for high-volume publishing. It accepts messages that are
// already encoded in the NATS client protocol. It has no subscriptions, so replies must go to the
// inbox of another connection.
type Frames struct {
	conn    net.Conn
	in      *bufio.Reader
	ended   chan struct{}
	refusal error // the server's -ERR message, if any; valid once `ended` is closed
}

// ioTimeout is the timeout for the handshake and for each write.
const ioTimeout = 10 * time.Second

// Frames opens a [Frames] connection for a service. The caller must close it.
func (s *Server) Frames(svc Service) (*Frames, error) {
	conn, err := s.InProcessConn()
	if err != nil {
		return nil, fmt.Errorf("nats connection: service %s: %w", svc, err)
	}
	f := &Frames{conn: conn, in: bufio.NewReader(conn), ended: make(chan struct{})}
	if err := s.handshake(svc, f); err != nil {
		return nil, errors.Join(fmt.Errorf("nats connection: service %s: %w", svc, err), conn.Close())
	}
	go f.readLoop()
	return f, nil
}

// Write sends complete frames. On failure it closes the connection, because a partial frame may
// have been sent.
func (f *Frames) Write(frames []byte) (n int, err error) {
	if n, err = f.send(frames); err != nil {
		err = errors.Join(err, f.Close())
		err = errors.Join(err, f.refusal) // f.refusal is safe to read after Close has returned.
	}
	return n, err
}

// send writes b to the connection. It sets a new deadline first, because the deadline of an earlier
// write may have expired and would make this write fail.
func (f *Frames) send(b []byte) (int, error) {
	if err := f.conn.SetWriteDeadline(time.Now().Add(ioTimeout)); err != nil {
		return 0, err
	}
	return f.conn.Write(b)
}

// Close closes the connection. The server may not have processed all written frames yet.
func (f *Frames) Close() error {
	err := f.conn.Close()
	<-f.ended
	return err
}

// handshake authenticates the connection and waits for the server to accept it.
func (s *Server) handshake(svc Service, f *Frames) error {
	if err := f.conn.SetDeadline(time.Now().Add(ioTimeout)); err != nil {
		return err
	}
	line, err := f.in.ReadString('\n')
	if err != nil {
		return err
	}
	var info struct {
		Nonce string `json:"nonce"`
	}
	if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &info); err != nil {
		return err
	}
	public, err := s.keys[svc].PublicKey()
	if err != nil {
		return err
	}
	signature, err := s.keys[svc].Sign([]byte(info.Nonce))
	if err != nil {
		return err
	}
	hello, err := json.Marshal(map[string]any{"name": "effectd " + string(svc) + " frames", "protocol": 1, "headers": true, "verbose": false, "pedantic": false,
		"nkey": public, "sig": base64.RawURLEncoding.EncodeToString(signature)})
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(f.conn, "CONNECT %s\r\nPING\r\n", hello); err != nil {
		return err
	}
	for !strings.HasPrefix(line, "PONG") {
		if line, err = f.in.ReadString('\n'); err != nil {
			return err
		}
		if refused, is := strings.CutPrefix(line, "-ERR "); is {
			return errors.New(strings.TrimSpace(refused))
		}
	}
	return f.conn.SetDeadline(time.Time{})
}

// readLoop replies to the server's pings until the connection is closed. If the server reports a
// protocol error, readLoop closes the connection.
func (f *Frames) readLoop() {
	defer close(f.ended)
	defer func() { _ = f.conn.Close() }()
	for {
		line, err := f.in.ReadString('\n')
		if err != nil {
			return
		}
		if refused, is := strings.CutPrefix(line, "-ERR "); is {
			f.refusal = errors.New(strings.TrimSpace(refused))
			return
		}
		if strings.HasPrefix(line, "PING") {
			if _, err := f.send([]byte("PONG\r\n")); err != nil {
				return
			}
		}
	}
}
