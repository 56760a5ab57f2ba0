package serverpool

import (
	"crypto/tls"
	"errors"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/certtest"
)

func TestConnectErrorIsThatOfTheLastAttempt(t *testing.T) {
	t.Parallel()
	ca := certtest.New(t)
	issue := func(until time.Time) *tls.Certificate {
		dir := t.TempDir()
		ca.Issue(t, dir, "localhost", until)
		c, err := tls.LoadX509KeyPair(filepath.Join(dir, "server.pem"), filepath.Join(dir, "server.key"))
		if err != nil {
			t.Fatal(err)
		}
		return &c
	}
	var served atomic.Pointer[tls.Certificate]
	served.Store(issue(time.Now().Add(time.Hour)))
	s := testkit.StartNATS(t, &server.Options{TLSTimeout: 60,
		TLSConfig: &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return served.Load(), nil }}})
	n := openNode(t, s.ClientURL(), natsconn.Settings{CA: ca.File}.TLSOption())
	n.run()

	valid := served.Swap(issue(time.Now().Add(-time.Minute)))
	n.ledger.reconnect()
	eventually(t, "the certificate's error", func() bool { return errors.As(n.ConnectError(), new(*tls.CertificateVerificationError)) })
	served.Store(valid)
	eventually(t, "no error", func() bool { return n.ConnectError() == nil })
	s.Stop()
	eventually(t, "the dial's error", func() bool { return errors.Is(n.ConnectError(), syscall.ECONNREFUSED) })
}
