//go:build system || soak

package servicetest

import (
	"fmt"
	"net"
	"net/url"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestEffectsAreSentThroughTinyproxy(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	certificates, service := newPKI(t), &cardService{}
	relay := newRelay(t, service, certificates.serverConfig())
	dir, address := t.TempDir(), freeAddress()
	_, port, _ := net.SplitHostPort(address)
	config := writeFile(t, dir, "tinyproxy.conf", fmt.Sprintf(
		"Listen 127.0.0.1\nPort %s\nAllow 127.0.0.1\nConnectPort %s\nBasicAuth effectd proxypassword\nTimeout 600\n",
		port, must(url.Parse(relay.url))(t).Port()))
	stop := startServer(t, newServerCommand(dir, installedPath(t, "debian/usr/bin/tinyproxy"), "-d", "-c", config), acceptsConnections(address))

	contract := editContract(t, readSingleAttemptContract(t, "card-payment"), cardServiceURL, relay.url,
		"  kind: http\n", "  kind: http\n  tls: {ca: CA}\n  proxy: http://"+address+"\n  proxy_auth: PROXY\n",
		"[PAYMENTS_KEY]", "[PAYMENTS_KEY, CA, PROXY]")
	n := startNode(t, map[string]string{"PAYMENTS_KEY": cardServiceAPIKey, "CA": certificates.ca.certPEM, "PROXY": "effectd:proxypassword"}, contract)
	checkChargesWithNetworkFaults(t, n, relay, service)

	// If CONNECT fails, the request is never sent, and effectd does not bypass the proxy.
	n.setSecret("PROXY", "effectd:wrong")
	n.submit("card-payment", cardPayload).wantSummary("no_effect")
	stop()
	n.submit("card-payment", cardPayload).wantSummary("no_effect")
	if writes, _ := relay.counts(); writes != 3 {
		t.Errorf("the service got %d requests, want 3", writes)
	}
}
