package embedded_test

import (
	"bufio"
	"errors"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/certtest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// dialWithOptions connects as a user with the given options.
func (r *fixture) dialWithOptions(who string, opts ...nats.Option) (*client.Client, error) {
	r.Helper()
	c, err := client.Dial(r.node.Ready().NATSURL, filepath.Join(r.dir, "keys", who+".nk"), "main", events.Principal(who), opts...)
	if err == nil {
		r.Cleanup(c.Close)
	}
	return c, err
}

// startTLSNode starts a node that requires TLS.
func startTLSNode(t testing.TB, s *fakePaymentService, ca *certtest.Authority) *fixture {
	t.Helper()
	r := newFixture(t, s)
	ca.Issue(t, r.dir, "ledger.test", time.Now().Add(time.Hour))
	r.writeFile("effectd.yaml", "tls: {cert: server.pem, key: server.key}\n")
	r.start()
	return r
}

// A TLS listener rejects plaintext connections, and a client rejects a certificate from an unknown
// authority.
func TestTLSRejectsPlaintextAndUnknownAuthority(t *testing.T) {
	t.Parallel()
	s, ca := newService(t), certtest.New(t)
	r := startTLSNode(t, s, ca)
	where, err := url.Parse(r.node.Ready().NATSURL)
	if err != nil || where.Scheme != "tls" {
		t.Fatal(where, err)
	}
	if _, err := r.dialWithOptions("producer"); !errors.Is(err, client.ErrUnreachable) || !strings.Contains(err.Error(), "unknown authority") {
		t.Errorf("without the authority: %v", err)
	}
	if _, err := r.dialWithOptions("producer", nats.RootCAs(certtest.New(t).File)); !errors.Is(err, client.ErrUnreachable) {
		t.Errorf("with another: %v", err)
	}
	operator, err := r.dialWithOptions("operator", nats.RootCAs(ca.File))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := operator.TaskOpen(t.Context(), newTaskOpenRequest("shop", 100)); err != nil {
		t.Fatal(err)
	}
	producer, err := r.dialWithOptions("producer", nats.RootCAs(ca.File))
	if err != nil {
		t.Fatal(err)
	}
	e, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "c", 5), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil || e.Outcome != events.OutcomeSucceeded {
		t.Fatal(err, formatEffect(e))
	}
	plain, err := net.Dial("tcp", where.Host)
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	if err := plain.SetDeadline(time.Now().Add(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := plain.Write([]byte("CONNECT {\"verbose\":true}\r\nPING\r\n")); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(plain); lines.Scan(); {
		if text := lines.Text(); text == "PONG" || text == "+OK" {
			t.Errorf("a connection without TLS is served: %s", text)
		}
	}
	s.checkSends(t, 1)
}

// A reload switches to a renewed certificate without closing existing connections. If the new
// certificate cannot be read, the node keeps using the current one.
func TestReloadPicksUpRenewedCertificate(t *testing.T) {
	t.Parallel()
	first, second := certtest.New(t), certtest.New(t)
	r := startTLSNode(t, newService(t), first)
	before, err := r.dialWithOptions("auditor", nats.RootCAs(first.File), nats.NoReconnect())
	if err != nil {
		t.Fatal(err)
	}
	second.Issue(t, r.dir, "renewed.test", time.Now().Add(time.Hour))
	r.reload()
	if _, err := r.dialWithOptions("auditor", nats.RootCAs(first.File)); err == nil {
		t.Error("the old certificate is served")
	}
	if _, err := r.dialWithOptions("auditor", nats.RootCAs(second.File)); err != nil {
		t.Error(err)
	}
	r.writeFile("server.pem", "damaged")
	r.writeFile("policy.cedar", observeOnlyPolicy)
	if err := r.node.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "tls") {
		t.Errorf("reloaded: %v", err)
	}
	if _, err := r.dialWithOptions("auditor", nats.RootCAs(second.File)); err != nil {
		t.Error(err)
	}
	if s, err := before.Status(t.Context()); err != nil || s.PolicyRevision != 1 {
		t.Errorf("%+v %v", s, err)
	}
}

// A node that connects to an external server over TLS trusts the configured certificate authority.
func TestNodeConnectsToExternalServerOverTLS(t *testing.T) {
	t.Parallel()
	s, ca := newService(t), certtest.New(t)
	r := startFixture(t, s)
	r.stop()
	dir := t.TempDir()
	ca.Issue(t, dir, "nats.test", time.Now().Add(time.Hour))
	config := "replicas: 1\ntls: {cert: " + filepath.Join(dir, "server.pem") + ", key: " + filepath.Join(dir, "server.key")
	r.writeFile("effectd.yaml", config+"}\n")
	x := newExternalServer(r, r.openHome(), r.openHome().NATSDir())
	r.opts.NATSURL, r.opts.NKeyFile, r.opts.FailoverTimeout = x.server.ClientURL(), x.keyFile, longFailoverTimeout
	if _, err := embedded.Start(t.Context(), r.opts); err == nil || !strings.Contains(err.Error(), "unknown authority") {
		t.Fatalf("without the authority: %v", err)
	}
	r.writeFile("effectd.yaml", config+", ca: "+ca.File+"}\n")
	r.start()
	if got := r.node.Ready(); !got.Trusted || got.NATSURL != x.server.ClientURL() || !strings.HasPrefix(got.NATSURL, "tls://") {
		t.Errorf("%+v", got)
	}
	producer, err := r.dialWithOptions("producer", nats.RootCAs(ca.File))
	if err != nil {
		t.Fatal(err)
	}
	e, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "c", 5), Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil || e.Outcome != events.OutcomeSucceeded {
		t.Fatal(err, formatEffect(e))
	}
}
