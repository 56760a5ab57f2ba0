package effecttest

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
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/wire"
)

// dialWithOptions connects as a user with the given options.
func dialWithOptions(r *testnode.Fixture, who string, opts ...nats.Option) (*client.Client, error) {
	r.Helper()
	c, err := client.Dial(r.Node.Ready().NATSURL, filepath.Join(r.Dir, "keys", who+".nk"), "main", events.Principal(who), opts...)
	if err == nil {
		r.Cleanup(c.Close)
	}
	return c, err
}

// startTLSNode starts a node that requires TLS.
func startTLSNode(t testing.TB, s *testnode.Service, ca *certtest.Authority) *testnode.Fixture {
	t.Helper()
	r := testnode.New(t, s)
	ca.Issue(t, r.Dir, "ledger.test", time.Now().Add(time.Hour))
	r.WriteFile("effectd.yaml", "tls: {cert: server.pem, key: server.key}\n")
	r.Start()
	return r
}

// A TLS listener rejects plaintext connections, and a client rejects a certificate from an unknown
// authority.
func TestTLSRejectsPlaintextAndUnknownAuthority(t *testing.T) {
	t.Parallel()
	s, ca := testnode.NewService(t), certtest.New(t)
	r := startTLSNode(t, s, ca)
	where, err := url.Parse(r.Node.Ready().NATSURL)
	if err != nil || where.Scheme != "tls" {
		t.Fatal(where, err)
	}
	if _, err := dialWithOptions(r, "producer"); !errors.Is(err, client.ErrUnreachable) || !strings.Contains(err.Error(), "unknown authority") {
		t.Errorf("without the authority: %v", err)
	}
	if _, err := dialWithOptions(r, "producer", nats.RootCAs(certtest.New(t).File)); !errors.Is(err, client.ErrUnreachable) {
		t.Errorf("with another: %v", err)
	}
	operator, err := dialWithOptions(r, "operator", nats.RootCAs(ca.File))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := operator.TaskOpen(t.Context(), testnode.NewTaskOpenRequest("shop", 100)); err != nil {
		t.Fatal(err)
	}
	producer, err := dialWithOptions(r, "producer", nats.RootCAs(ca.File))
	if err != nil {
		t.Fatal(err)
	}
	e, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "c", 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil || e.Outcome != events.OutcomeSucceeded {
		t.Fatal(err, testnode.FormatEffect(e))
	}
	plain, err := net.Dial("tcp", where.Host)
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	if err := plain.SetDeadline(time.Now().Add(testnode.WaitTimeout)); err != nil {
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
	s.CheckSends(t, 1)
}

// A reload switches to a renewed certificate without closing existing connections. If the new
// certificate cannot be read, the node keeps using the current one.
func TestReloadPicksUpRenewedCertificate(t *testing.T) {
	t.Parallel()
	first, second := certtest.New(t), certtest.New(t)
	r := startTLSNode(t, testnode.NewService(t), first)
	before, err := dialWithOptions(r, "auditor", nats.RootCAs(first.File), nats.NoReconnect())
	if err != nil {
		t.Fatal(err)
	}
	second.Issue(t, r.Dir, "renewed.test", time.Now().Add(time.Hour))
	r.Reload()
	if _, err := dialWithOptions(r, "auditor", nats.RootCAs(first.File)); err == nil {
		t.Error("the old certificate is served")
	}
	if _, err := dialWithOptions(r, "auditor", nats.RootCAs(second.File)); err != nil {
		t.Error(err)
	}
	r.WriteFile("server.pem", "damaged")
	r.WriteFile("policy.cedar", testnode.ObserveOnlyPolicy)
	if err := r.Node.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "tls") {
		t.Errorf("reloaded: %v", err)
	}
	if _, err := dialWithOptions(r, "auditor", nats.RootCAs(second.File)); err != nil {
		t.Error(err)
	}
	if s, err := before.Status(t.Context()); err != nil || s.PolicyRevision != 1 {
		t.Errorf("%+v %v", s, err)
	}
}

// Local commands trust only the certificate in node.json, so that must follow the renewal too.
func TestRenewedCertificateIsServedWithoutASignal(t *testing.T) {
	t.Parallel()
	ca := certtest.New(t)
	r := startTLSNode(t, testnode.NewService(t), ca)
	ca.Issue(t, r.Dir, "renewed.test", time.Now().Add(time.Hour))
	var node nodefile.Info
	testnode.Eventually(t, "node.json has the renewed certificate", func() bool {
		node, _ = nodefile.Read(r.Dir)
		return node.TLSName == "renewed.test"
	})
	trust, err := node.TLS()
	testnode.Must(t, err)
	if _, err := dialWithOptions(r, "auditor", nats.Secure(trust)); err != nil {
		t.Errorf("connect with the renewed certificate: error = %v, want none", err)
	}
}

// A node that connects to an external server over TLS trusts the configured certificate authority.
func TestNodeConnectsToExternalServerOverTLS(t *testing.T) {
	t.Parallel()
	s, ca := testnode.NewService(t), certtest.New(t)
	r := testnode.Start(t, s)
	r.Stop()
	dir := t.TempDir()
	ca.Issue(t, dir, "nats.test", time.Now().Add(time.Hour))
	config := "replicas: 1\ntls: {cert: " + filepath.Join(dir, "server.pem") + ", key: " + filepath.Join(dir, "server.key")
	r.WriteFile("effectd.yaml", config+"}\n")
	x := testnode.NewExternalServer(r, r.OpenHome(), r.OpenHome().NATSDir())
	r.Opts.NATSURL, r.Opts.NKeyFile, r.Opts.FailoverTimeout = x.Server.ClientURL(), x.KeyFile, testnode.LongFailoverTimeout
	if _, err := embedded.Start(t.Context(), r.Opts); err == nil || !strings.Contains(err.Error(), "unknown authority") {
		t.Fatalf("without the authority: %v", err)
	}
	r.WriteFile("effectd.yaml", config+", ca: "+ca.File+"}\n")
	r.Start()
	if got := r.Node.Ready(); !got.Trusted || got.NATSURL != x.Server.ClientURL() || !strings.HasPrefix(got.NATSURL, "tls://") {
		t.Errorf("%+v", got)
	}
	producer, err := dialWithOptions(r, "producer", nats.RootCAs(ca.File))
	if err != nil {
		t.Fatal(err)
	}
	e, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "c", 5), Wait: wire.WaitTerminal, TimeoutMS: testnode.WaitTimeout.Milliseconds()})
	if err != nil || e.Outcome != events.OutcomeSucceeded {
		t.Fatal(err, testnode.FormatEffect(e))
	}
}
