//go:build system || soak

package console_test

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/webauthn"
	"github.com/chromedp/chromedp"
	"golang.org/x/net/dns/dnsmessage"

	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Remote clients can connect to the console over TLS, using the node's certificate, and can approve
// effects with passkeys.
func TestPasskeyApprovalWorksOverTLS(t *testing.T) {
	tiertest.System(t)
	stubDNS(t, publicName, [4]byte{127, 0, 0, 2})
	ca := certtest.New(t)
	w := newFixture(t, func(w *fixture) {
		certificates := t.TempDir()
		ca.Issue(t, certificates, publicName, time.Now().Add(time.Hour))
		w.config += "tls: {cert: \"" + filepath.Join(certificates, "server.pem") + "\", key: \"" + filepath.Join(certificates, "server.key") + "\"}\n"
		w.options.Console = publicName + ":0"
		w.trust, w.dialAddr = newClientTLSConfig(t, ca), func() string { return "127.0.0.2:" + w.localURL().Port() }
	})
	if !strings.HasPrefix(w.url, "https://"+publicName+":") {
		t.Fatalf("unexpected console URL %s", w.url)
	}
	if answer, err := http.Get("http://127.0.0.2:" + w.localURL().Port() + "/"); err == nil {
		answer.Body.Close()
		if answer.StatusCode != http.StatusBadRequest {
			t.Errorf("plain HTTP request was served: %s", answer.Status)
		}
	}
	approveWithPasskey(t, w, "127.0.0.2")
}

// A browser can register and use a passkey when the console is served through a proxy at its public
// origin.
func TestPasskeyApprovalWorksBehindProxy(t *testing.T) {
	tiertest.System(t)
	w, _ := startBehindProxy(t)
	approveWithPasskey(t, w, "127.0.0.1")
}

// approveWithPasskey opens a browser that resolves publicName to the given address, registers a
// passkey and uses it to approve an effect.
func approveWithPasskey(t *testing.T, w *fixture, address string) {
	t.Helper()
	c := openChromium(w, chromedp.IgnoreCertErrors, chromedp.Flag("host-resolver-rules", "MAP "+publicName+" "+address))
	c.addAuthenticator()
	c.visit(w.invite("approver"))
	c.waitForText("works only on " + w.url)
	c.click(`form[data-passkey] button:enabled`)
	c.waitForText("Nothing awaits your approval")
	w.pay("shop", "r", "1", "alice", 6000)
	c.visit("/approvals")
	c.click(`a.what`)
	c.click(`form[data-passkey] button:enabled`)
	c.waitForText("with a signed approval")
}

// addAuthenticator adds a virtual authenticator that stores passkeys and always verifies the user.
func (w *window) addAuthenticator() webauthn.AuthenticatorID {
	w.Helper()
	w.visit("/")
	if _, err := chromedp.Call(w.ctx, webauthn.Enable, webauthn.EnableParams{}); err != nil {
		w.Fatal(err)
	}
	added, err := chromedp.Call(w.ctx, webauthn.AddVirtualAuthenticator, webauthn.AddVirtualAuthenticatorParams{Options: &webauthn.VirtualAuthenticatorOptions{
		Protocol: webauthn.AuthenticatorProtocolCtap2, Transport: webauthn.AuthenticatorTransportInternal, HasResidentKey: true, HasUserVerification: true,
		IsUserVerified: true, AutomaticPresenceSimulation: true}})
	if err != nil {
		w.Fatal(err)
	}
	return added.AuthenticatorID
}

// stubDNS makes this process resolve name to address without contacting a DNS server.
func stubDNS(t *testing.T, name string, address [4]byte) {
	t.Helper()
	before := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = before })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			for {
				answer, err := answerDNSQuery(far, name, address)
				if err != nil {
					return
				}
				if _, err := far.Write(answer); err != nil {
					return
				}
			}
		}()
		return near, nil
	}}
}

// answerDNSQuery reads one length-prefixed DNS query, as sent over TCP, and returns the response.
func answerDNSQuery(from io.Reader, name string, address [4]byte) ([]byte, error) {
	var length [2]byte
	if _, err := io.ReadFull(from, length[:]); err != nil {
		return nil, err
	}
	text := make([]byte, binary.BigEndian.Uint16(length[:]))
	if _, err := io.ReadFull(from, text); err != nil {
		return nil, err
	}
	var m dnsmessage.Message
	if err := m.Unpack(text); err != nil {
		return nil, err
	}
	m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
	q := m.Questions[0]
	if q.Name.String() != name+"." {
		m.RCode = dnsmessage.RCodeNameError
	} else if q.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class}, Body: &dnsmessage.AResource{A: address}}}
	}
	packed, err := m.Pack()
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(packed))), packed...), err
}
