package console_test

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// newMailOutage leaves 57 refused calls unknown, one that was abandoned, and one with a send, which it returns.
func newMailOutage(t *testing.T, more ...string) (*fixture, wire.Effect) {
	w := newFixture(t, func(w *fixture) {
		w.writeFile("operations/mail.yaml", "{name: mail, version: 1, timeout: 1h, adapter: {kind: caller}, payload: protected, exposes: [order]}")
	})
	fail := func(order int, text string, ending events.Ending) wire.Effect {
		key := fmt.Sprint(1000 + order)
		claim := string(events.DigestBytes([]byte(key)))
		x, err := client.Call[wire.BeginRequest, wire.Effect](t.Context(), w.producer, wire.EffectBegin,
			wire.BeginRequest{Operation: "mail", Key: key, Payload: events.Raw(`{"order":` + key + `}`), Claim: claim, TaskID: "shop"})
		if err == nil {
			x, err = client.Call[wire.FinishRequest, wire.Effect](t.Context(), w.producer, wire.EffectFinish,
				wire.FinishRequest{EffectID: x.EffectID, Claim: claim, Outcome: wire.FinishUnknown, Ending: ending, Error: text})
		}
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	for i := range 57 {
		fail(i, "ConnectionRefusedError: [Errno 111] Connection refused", events.EndingComplete)
	}
	fail(57, "", events.EndingAbandoned)
	for i, text := range more {
		fail(59+i, text, events.EndingComplete)
	}
	return w, fail(58, "ConnectionRefusedError+sent: <smtp> refused the second connection", events.EndingComplete)
}

func TestOnlyOperatorsSeeExceptions(t *testing.T) {
	t.Parallel()
	w, sent := newMailOutage(t)
	operator, auditor := w.newSignedInBrowser("operator"), w.newSignedInBrowser("auditor")
	operator.assertPage("/", "57 calls: <code>ConnectionRefusedError<", "observed a send", "1 may still be running", "A group proves nothing")
	operator.assertPage(pathOf(sent), "refused the second connection", "!records for the key")
	for _, path := range []string{"/", "/effects", pathOf(sent)} {
		operator.assertPage(path, "ConnectionRefusedError")
		auditor.assertPage(path, "!ConnectionRefusedError")
	}
	for name, want := range map[string]int{"ConnectionRefusedError": 57, "ConnectionRefusedError+sent": 1, "untyped": 1, "": 0} {
		path := "/effects.csv?exception=" + url.QueryEscape(name)
		if got := len(readColumn(t, operator.mustGetPage(path), "unchanged_since")); got != want {
			t.Errorf("%s has %d rows, want %d", path, got, want)
		}
		if status, _ := auditor.get(path); status != http.StatusForbidden {
			t.Errorf("%s: an auditor's status = %d, want 403", path, status)
		}
	}
}

func TestGroupsAreDividedByStatus(t *testing.T) {
	t.Parallel()
	w, _ := newMailOutage(t, "HTTPError+sent: HTTP 502: a", "HTTPError+sent: HTTP 502: b", "HTTPError+sent: HTTP 429: c", "HTTPError+sent: d")
	operator := w.newSignedInBrowser("operator")
	operator.assertPage("/", "2 calls: <code>HTTPError&#43;sent/502<", "1 call: <code>HTTPError&#43;sent/429<", "1 call: <code>HTTPError&#43;sent/none<",
		"unknown_mail_HTTPError&#43;sent-502.csv", "57 calls: <code>ConnectionRefusedError<")
	for name, want := range map[string]int{"HTTPError+sent": 4, "HTTPError+sent/502": 2, "HTTPError+sent/none": 1, "HTTPError": 0} {
		path := "/effects.csv?exception=" + url.QueryEscape(name)
		if got := len(readColumn(t, operator.mustGetPage(path), "unchanged_since")); got != want {
			t.Errorf("%s has %d rows, want %d", path, got, want)
		}
	}
}
