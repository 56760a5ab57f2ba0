//go:build system || soak

package servicetest

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// startNginx starts nginx in dir as a single process. The `block` argument is inserted into the
// `http` block of the nginx configuration.
func startNginx(t testing.TB, dir, address, block string) (stop func()) {
	config := writeFile(t, dir, "nginx.conf", `daemon off; master_process off; pid nginx.pid; events {}
		http {
			access_log off; client_body_temp_path body; proxy_temp_path proxy;
			fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
			`+block+`
		}`)
	return startServer(t, newServerCommand(dir, installedPath(t, "debian/usr/sbin/nginx"), "-p", dir, "-c", config, "-e", "stderr"), acceptsConnections(address))
}

// A gateway is an nginx instance that requires mutual TLS and proxies requests to the fake card
// service.
type gateway struct {
	address string
	pki     pki
	cards   *cardService
	relay   *relay
	stop    func()
}

func newGateway(t *testing.T) *gateway {
	g := &gateway{address: freeAddress(), pki: newPKI(t), cards: &cardService{}}
	g.relay = newRelay(t, g.cards, nil)
	return g
}

// start starts nginx. If rate is set, for example to "5r/s", nginx responds with 429 to requests
// that exceed the rate.
func (g *gateway) start(t *testing.T, rate string) {
	dir := t.TempDir()
	g.pki.writeServerFiles(t, dir)
	limit := ""
	if rate != "" {
		limit = "limit_req_zone $server_port zone=all:64k rate=" + rate + "; limit_req zone=all burst=4 nodelay; limit_req_status 429;"
	}
	g.stop = startNginx(t, dir, g.address, fmt.Sprintf(`%s
		server {
			listen %s ssl;
			ssl_protocols TLSv1.2 TLSv1.3;
			ssl_certificate server.pem; ssl_certificate_key server.key;
			ssl_client_certificate ca.pem; ssl_verify_client on;
			error_page 429 @limited;
			location / { proxy_pass %s; }
			location @limited { add_header Retry-After 1 always; return 429; }
		}`, limit, g.address, g.relay.url))
}

// buildContract returns the card-payment contract, configured for mutual TLS to the given address
// and extended with the given top-level settings.
func (g *gateway) buildContract(t *testing.T, address, settings string) string {
	return editContract(t, readBundledContract(t, "card-payment"), cardServiceURL, "https://"+address,
		"  kind: http\n", "  kind: http\n  tls: {ca: CA, cert: CERT, key: KEY}\n",
		"secrets: [PAYMENTS_KEY]\n", "secrets: [PAYMENTS_KEY, CA, CERT, KEY]\n"+settings)
}

func (g *gateway) secrets() map[string]string {
	return map[string]string{"PAYMENTS_KEY": cardServiceAPIKey, "CA": g.pki.ca.certPEM, "CERT": g.pki.client.certPEM, "KEY": g.pki.client.keyPEM}
}

func TestNginxMutualTLS(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	g := newGateway(t)
	g.start(t, "")
	// nginx would turn a lost response into a 502, so the client's own connection is closed first.
	proxy := testkit.StartProxy(t, g.address, 0)
	g.relay.mu.Lock()
	g.relay.onLoss = proxy.Disconnect
	g.relay.mu.Unlock()
	contract := g.buildContract(t, proxy.Address, "")
	n := startNode(t, g.secrets(), contract,
		editContract(t, contract, "name: card-payment", "name: no-certificate", ", cert: CERT, key: KEY", "", ", CERT, KEY]", "]"))
	checkChargesWithNetworkFaults(t, n, g.relay, g.cards)

	// If the client does not present a certificate, nginx still completes the TLS handshake and
	// then responds with status 400.
	if e := n.submit("no-certificate", cardPayload).wantSummary("no_effect"); e.Evidence.Status != 400 || g.cards.chargeCount() != 2 {
		t.Errorf("%d charges: %s", g.cards.chargeCount(), e.text)
	}
}

// nginx would answer 400 to the expired certificate. The old certificate is kept as the previous value, as for
// any other secret.
func TestNothingIsSentToNginxWithAnExpiredCertificate(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	g := newGateway(t)
	g.start(t, "")
	expired := issueCertificate(t, &g.pki.ca, x509.Certificate{Subject: g.pki.client.cert.Subject, NotAfter: time.Now().Add(-time.Minute)})
	secrets, contract := g.secrets(), g.buildContract(t, g.address, "")
	secrets["CERT"], secrets["KEY"] = expired.certPEM, expired.keyPEM
	n := startNode(t, secrets, contract,
		editContract(t, contract, "name: card-payment", "name: renewing\ncredential_identity: shop"),
		editContract(t, contract, "name: card-payment", "name: impatient", "keep_trying: true\n", ""))
	const fault = "the client certificate in secret CERT expired at"

	ended := n.submit("impatient", cardPayload).wantSummary("no_effect")
	if ended.Reason != events.ReasonUnsendable || !strings.Contains(ended.Evidence.Detail, fault) {
		t.Errorf("effect = %s, want it unsendable, with %q", ended.text, fault)
	}
	bound := n.submitStep("bound", "card-payment", cardPayload).wantSummary("admitted")
	renewing := n.submitStep("renewing", "renewing", cardPayload).wantSummary("admitted")
	var items string
	eventually(t, "three items that name the certificate", func() bool {
		items = n.run("attention", "--json").stdout
		return strings.Count(items, `"details":["`+fault) == 3
	})
	remedies := []string{"retry --operation card-payment --cause credential_changed", "retry --operation impatient --cause unsendable"}
	for _, remedy := range remedies {
		if !strings.Contains(items, `"remedy":"effectd `+remedy+`"`) {
			t.Errorf("items = %s, want the remedy %q", items, remedy)
		}
	}
	if status := n.run("ledger", "status").stdout; !strings.Contains(status, "may expire: "+fault) {
		t.Errorf("status = %s, want a warning with %q", status, fault)
	}

	n.setSecret("CERT.previous", expired.certPEM)
	n.setSecret("KEY.previous", expired.keyPEM)
	n.setSecret("KEY", g.pki.client.keyPEM)
	n.setSecret("CERT", g.pki.client.certPEM)
	n.awaitSummary(renewing, "completed")
	n.awaitSummary(bound, "no_effect")
	for _, remedy := range remedies {
		n.mustRun(append(strings.Fields(remedy), "--yes")...)
	}
	eventually(t, "three charges", func() bool { return g.cards.chargeCount() == 3 })
	n.mustRun("attention")
}

// nginx ignores an expired cross-signature of the root that it trusts, but would answer 400 to an expired issuer that
// it needs.
func TestNginxGetsOnlyCertificatesWithAValidPath(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	g := newGateway(t)
	g.start(t, "")
	authority := func(name string, life time.Duration) x509.Certificate {
		return x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(life), IsCA: true,
			BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	}
	oldRoot := issueCertificate(t, nil, authority("old", time.Hour))
	cross := certifyKey(t, g.pki.ca.key, &oldRoot, authority("authority", -time.Minute))
	issuer := issueCertificate(t, &g.pki.ca, authority("issuer", 48*time.Hour))
	expired := certifyKey(t, issuer.key, &g.pki.ca, authority("issuer", -time.Minute))
	leaf := issueCertificate(t, &issuer, x509.Certificate{Subject: g.pki.client.cert.Subject})
	secrets, contract := g.secrets(), g.buildContract(t, g.address, "")
	secrets["CERT"], secrets["BROKEN"], secrets["KEY"] = leaf.certPEM+issuer.certPEM+cross.certPEM, leaf.certPEM+expired.certPEM, leaf.keyPEM
	n := startNode(t, secrets, contract,
		editContract(t, contract, "name: card-payment", "name: broken", "keep_trying: true\n", "", "cert: CERT", "cert: BROKEN", "CA, CERT,", "CA, BROKEN,"))

	n.submit("card-payment", cardPayload).wantSummary("completed")
	var status string
	eventually(t, "the warnings about both issuers", func() bool {
		status = n.run("ledger", "status").stdout
		return strings.Contains(status, "secret CERT expired at") && strings.Contains(status, "secret BROKEN expired at")
	})
	for _, want := range []string{"verifies without it, so requests continue", "no request that needs it is sent for operation broken"} {
		if !strings.Contains(status, want) {
			t.Errorf("status = %s, want %q", status, want)
		}
	}
	if strings.Contains(status, "is sent for operation card-payment") {
		t.Errorf("status = %s, want no forecast that card-payment stops", status)
	}
	n.mustRun("attention")

	ended := n.submit("broken", cardPayload).wantSummary("no_effect")
	if ended.Reason != events.ReasonUnsendable || !strings.Contains(ended.Evidence.Detail, "renew it, or remove it") {
		t.Errorf("effect = %s, want it unsendable, with the advice to renew or remove the issuer", ended.text)
	}
	if got := g.cards.chargeCount(); got != 1 {
		t.Errorf("charges = %d, want 1", got)
	}
}

// When the contract declares the service's rate limit, each of 100 concurrently submitted payments
// succeeds exactly once. If nginx rejects a request with status 429 anyway, the node retries it.
func TestNginxRateLimit(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	g := newGateway(t)
	g.start(t, "5r/s")
	n := startNode(t, g.secrets(), g.buildContract(t, g.address, "rate: 5/s\n"))
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	producer := must(client.Open(ctx, client.Config{Data: n.dir, User: "producer"}))(t)
	defer producer.Close()
	var group sync.WaitGroup
	for range 100 {
		group.Go(func() {
			r, err := producer.Do(ctx, client.Request{Task: "work", Run: "run", Step: n.nextStepName(), Operation: "card-payment",
				Payload: map[string]any{"customer": "erin", "amount": 5}})
			if settled, _ := r.(client.Settled); err != nil || settled.Outcome != "succeeded" {
				t.Errorf("%+v, error %v", r, err)
			}
		})
	}
	group.Wait()
	if g.cards.chargeCount() != 100 {
		t.Errorf("%d charges, want 100", g.cards.chargeCount())
	}
}

// Without `keep_trying` and `rate`, a payment that is rejected with status 429
// succeeds when it is retried with the same step name.
func TestNginxRetryAfter(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	g := newGateway(t)
	g.start(t, "1r/m")
	n := startNode(t, g.secrets(), editContract(t, g.buildContract(t, g.address, ""), "keep_trying: true\n", ""))
	limited := n.submit("card-payment", cardPayload)
	for limited.summary() == "completed" {
		limited = n.submit("card-payment", cardPayload)
	}
	if limited.wantSummary("no_effect"); !limited.Retryable || limited.RetryAfterMS == 0 {
		t.Fatalf("want a retryable effect with retry_after_ms: %s", limited.text)
	}
	charged := g.cards.chargeCount()

	g.stop()
	g.start(t, "")
	e := n.submitStep(string(limited.CausalID), "card-payment", cardPayload, "--wait", "terminal", "--retry").wantSummary("completed")
	if key := g.cards.lastCharge().Metadata["effect"]; e.RetryNumber != 2 || g.cards.chargeCount() != charged+1 || key != string(limited.IdempotencyKey) {
		t.Errorf("%d charges after %d, the last with key %s: %s", g.cards.chargeCount(), charged, key, e.text)
	}
}

// Payments that are submitted while nginx is down are held until it comes back. Each payment uses
// the API key that was bound to its permit, even though the secret is rotated during the outage.
func TestPaymentsSurviveNginxOutageAndKeyRotation(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	g := newGateway(t)
	var mu sync.Mutex
	used := map[string]int{}
	g.relay = newRelay(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		used[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")]++
		mu.Unlock()
		g.cards.ServeHTTP(w, r)
	}), nil)
	installedPath(t, "debian/usr/sbin/nginx")
	n := startNode(t, g.secrets(), g.buildContract(t, g.address, ""))

	var waiting []effect
	for i := range 10 {
		if i == 5 {
			n.setSecret("PAYMENTS_KEY.previous", cardServiceAPIKey)
			n.setSecret("PAYMENTS_KEY", "rotated-service-key")
		}
		waiting = append(waiting, n.submitStep(n.nextStepName(), "card-payment", cardPayload).wantSummary("admitted"))
	}
	time.Sleep(tiertest.Pick(0, 0, time.Minute))
	g.start(t, "")
	for _, e := range waiting {
		n.awaitSummary(e, "completed")
	}
	mu.Lock()
	defer mu.Unlock()
	if g.cards.chargeCount() != 10 || used[cardServiceAPIKey] != 5 || used["rotated-service-key"] != 5 {
		t.Errorf("%d charges, with the keys %v; want 5 with each key", g.cards.chargeCount(), used)
	}
}
