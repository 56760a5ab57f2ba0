package serverpool

import (
	"cmp"
	"time"
)

// logInterval limits the log lines about an outage, during which the client retries ten times a second.
const logInterval = time.Minute

// ConnectError returns why the ledger connection's last attempt to reconnect failed, or nil while it
// is connected. It is as recent as the last check of [Pool.Run], and never blocks.
func (p *Pool) ConnectError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.connectErr
}

// noteConnectError polls, because the client has no callback for a failed handshake.
func (p *Pool) noteConnectError() {
	err := p.ledger.lastError()
	p.mu.Lock()
	p.connectErr = err
	p.mu.Unlock()
	if err != nil && time.Since(p.loggedAt) >= logInterval {
		p.loggedAt = time.Now()
		p.cfg.Logger.Warn("cannot reconnect to a NATS server", "error", err)
	}
}

// lastError blocks during an attempt to connect. The client keeps the error of a handshake, but not
// that of a dial.
func (l *link) lastError() error {
	handshakeErr := l.conn.LastError()
	if l.conn.IsConnected() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return cmp.Or(handshakeErr, l.dialErr)
}
