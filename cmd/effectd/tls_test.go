package main

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/certtest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// When TLS is enabled, commands that use the data directory trust the node's certificate
// automatically, while remote commands must be given --tls-ca.
func TestCommandsConnectOverTLS(t *testing.T) {
	t.Parallel()
	dir, ca := newLedgerDir(t), certtest.New(t)
	setUpChargeService(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	ca.Issue(t, dir, "ledger.test", time.Now().Add(30*24*time.Hour))
	writeFileInDir(t, dir, "effectd.yaml", "tls: {cert: server.pem, key: server.key}\n")
	node := serve(t, dir, "--listen", "0.0.0.0:0")
	var here nodefile.Info
	readJSON(t, filepath.Join(dir, "node.json"), &here)
	if !strings.HasPrefix(here.NATSURL, "tls://0.0.0.0:") || here.TLSName != "ledger.test" {
		t.Errorf("%+v", here)
	}
	if strings.Contains(node.errs.String(), "without TLS") {
		t.Error(node.errs)
	}
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	e := decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "shop", "-o", "charge", "--wait", "terminal", `{"account":"a","amount":1}`).want(t, 0))
	if e.Outcome != events.OutcomeSucceeded {
		t.Errorf("%+v", e)
	}
	do("user", "add", "second", "--role", "producer").want(t, 0)
	do("policy", "show").want(t, 0)
	do("ledger", "status", "--tls-ca", certtest.New(t).File).want(t, 4).wantStderr(t, "certificate", "--tls-ca")
	elsewhere := []string{"ledger", "status", "--nats", strings.Replace(here.NATSURL, "0.0.0.0", "127.0.0.1", 1), "--nkey", filepath.Join(dir, "keys", "operator.nk")}
	effectd(t, elsewhere...).want(t, 4).wantStderr(t, "authority", "→ ", "--tls-ca")
	effectd(t, append(elsewhere, "--tls-ca", ca.File)...).want(t, 0)
	effectd(t, append(elsewhere, "--tls-ca", filepath.Join(dir, "server.key"))...).want(t, 1).wantStderr(t, "no PEM certificate found", "server.key")

	if r := do("doctor").want(t, 0); !strings.Contains(r.out, "the certificate for ledger.test is valid until ") || strings.Contains(r.out, "without TLS") {
		t.Error(r.out)
	}
	if r := do("nats-config").want(t, 0); !strings.Contains(r.out, "tls {\n  cert_file: \""+filepath.Join(dir, "server.pem")+"\"") {
		t.Error(r.out)
	}
	ca.Issue(t, dir, "ledger.test", time.Now().Add(24*time.Hour))
	if r := do("doctor").want(t, 0); !strings.Contains(r.out, "renew the certificate") {
		t.Error(r.out)
	}
	ca.Issue(t, dir, "renewed.test", time.Now().Add(-time.Hour))
	if r := do("doctor").want(t, 1); !strings.Contains(r.out, "renewed.test has expired") {
		t.Error(r.out)
	}
	ca.Issue(t, dir, "renewed.test", time.Now().Add(30*24*time.Hour))
	do("policy", "apply").want(t, 0)
	// works even though the new certificate has a different host name
	do("ledger", "status").want(t, 0)
	makeWorldReadable(t, filepath.Join(dir, "server.key"))
	do("doctor").want(t, 1)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
	do("verify").want(t, 0)
	writeFileInDir(t, dir, "server.pem", "damaged")
	effectd(t, "serve", "--data", dir, "--listen", "127.0.0.1:0").want(t, 1).wantStderr(t, "tls")
	do("verify").want(t, 0) // verify does not open a listener, so it does not need the certificate
}

// Both `serve` and `doctor` print a warning if the node listens on a non-loopback address without
// TLS.
func TestWarnsAboutListenerWithoutTLS(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	node := serve(t, dir, "--listen", "0.0.0.0:0")
	if r := effectd(t, "doctor", "--data", dir).want(t, 0); !strings.Contains(r.out, "warning") || !strings.Contains(r.out, "without TLS") {
		t.Error(r.out)
	}
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 || !strings.Contains(node.errs.String(), "without TLS") {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
	node = serve(t, dir)
	if r := effectd(t, "doctor", "--data", dir).want(t, 0); strings.Contains(r.out, "without TLS") {
		t.Error(r.out)
	}
	if node.signalAndWait(t, syscall.SIGTERM); strings.Contains(node.errs.String(), "without TLS") {
		t.Error(node.errs)
	}
}
