package effecttest

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// natsCLIPath returns the path of the stock `nats` CLI.
func natsCLIPath(t *testing.T) string {
	t.Helper()
	if path, err := exec.LookPath("nats"); err == nil {
		return path
	}
	path, err := filepath.Abs("../../../bin/nats")
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		t.Skip("the nats command is not installed")
	}
	return path
}

// runNATSCLI runs the `nats` CLI as the given user. The timeout defaults to only ten seconds,
// because `nats micro ping` always waits until the timeout expires.
func runNATSCLI(r *testnode.Fixture, command, who string, args ...string) (string, error) {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), testnode.WaitTimeout)
	defer cancel()
	if !slices.Contains(args, "--timeout") {
		args = append([]string{"--timeout", "10s"}, args...)
	}
	all := append([]string{"--server", r.Node.Ready().NATSURL, "--nkey", filepath.Join(r.Dir, "keys", who+".nk"),
		"--inbox-prefix", "_INBOX.main." + who}, args...)
	for {
		cmd := exec.CommandContext(ctx, command, all...)
		cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+r.TempDir())
		var errs bytes.Buffer
		cmd.Stderr = &errs
		out, err := cmd.Output()
		if err == nil {
			return string(out), nil
		}
		// Retry if the connection fails, because the command allows only two seconds to connect.
		if stderr := errs.String(); ctx.Err() != nil || !strings.Contains(stderr, "i/o timeout") && !strings.Contains(stderr, "got 'PING'") {
			return string(out), errors.Join(err, errors.New(stderr))
		}
	}
}

// A generic NATS client can submit effects, read them, and discover the service.
func TestNATSCLICanSubmitAndReadEffects(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	command := natsCLIPath(t)
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	ask := func(who, verb, body string) (e wire.Effect) {
		t.Helper()
		out, err := runNATSCLI(r, command, who, "--timeout", testnode.WaitTimeout.String(), "req", "--raw", "effects.api.main."+who+"."+verb, body)
		if err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(out), &e); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return e
	}
	e := ask("producer", "effect.submit", strings.TrimSuffix(newRequestWithPayload(validPayload), "}")+`,"wait":"terminal","timeout_ms":60000}`)
	testnode.WantSettled(t, e, events.OutcomeSucceeded)
	if again := ask("producer", "effect.get", `{"run_id":"r","causal_id":"c"}`); again.EffectID != e.EffectID {
		t.Fatal(testnode.FormatEffect(again))
	}
	if again := ask("operator", "effect.get", `{"effect_id":"`+string(e.EffectID)+`"}`); again.EffectID != e.EffectID {
		t.Fatal(testnode.FormatEffect(again))
	}
	ask("producer", "effect.withdraw", `{"effect_id":"x"}`)
	out, err := runNATSCLI(r, command, "operator", "micro", "stats", "effectd", "--json")
	if want := regexp.MustCompile(`"effect-withdraw",[^}]*"num_requests": 1,\s*"num_errors": 1,`); err != nil || !want.MatchString(out) {
		t.Errorf("micro stats = %.2000s, %v; want one request and one error for effect-withdraw", out, err)
	}
	for name, probe := range map[string]struct {
		who   string
		args  []string
		shows []string
	}{
		"a refusal":     {"producer", []string{"req", "effects.api.main.producer.effect.get", `{"effect_id":"x"}`}, []string{"unknown_effect", "no such effect"}},
		"micro info":    {"producer", []string{"micro", "info", "effectd"}, []string{"effectd", "effects.api.*.*.effect.submit"}},
		"micro ls":      {"auditor", []string{"micro", "ls"}, []string{"effectd"}},
		"micro ping":    {"operator", []string{"micro", "ping", "effectd"}, []string{"effectd"}},
		"micro stats":   {"operator", []string{"micro", "stats", "effectd"}, []string{"effect-submit"}},
		"stream get":    {"auditor", []string{"stream", "get", "EFFECTS", "1"}, []string{`"ledger-opened"`, string(r.OpenHome().LedgerID())}},
		"stream info":   {"auditor", []string{"stream", "info", "EFFECTS", "--json"}, []string{`"deny_purge": true`, `"effects.log"`}},
		"ledger status": {"producer", []string{"req", "--raw", "effects.api.main.producer.ledger.status", ""}, []string{`"trusted":true`}},
	} {
		out, err := runNATSCLI(r, command, probe.who, probe.args...)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, want := range probe.shows {
			if !strings.Contains(out, want) {
				t.Errorf("%s does not show %s: %.2000s", name, want, out)
			}
		}
	}
	for who, args := range map[string][]string{
		"producer": {"pub", "effects.log", "forged"}, "operator": {"stream", "purge", "EFFECTS", "--force"}, "auditor": {"stream", "rm", "EFFECTS", "--force"},
	} {
		out, err := runNATSCLI(r, command, who, append([]string{"--timeout", "1s"}, args...)...)
		// The CLI reports a denied publish only on standard error, and sometimes not at all.
		if err == nil && who != "producer" {
			t.Errorf("%s may %s: %s", who, strings.Join(args, " "), out)
		}
	}
	entries := testnode.ReadAll(t, r.AttachLog())
	if testnode.CountEvents(entries, events.TypeSettled, e.EffectID) != 1 || testnode.FoldAndCheck(t, entries).EffectCount() != 1 {
		t.Fatal("the log was modified")
	}
	s.CheckSends(t, 1)
}

// dialRaw connects as a user without the client library. Permission violations are delivered on the
// returned channel.
func dialRaw(r *testnode.Fixture, who string) (conn *nats.Conn, forbidden chan error) {
	r.Helper()
	forbidden = make(chan error, 1024)
	key, err := nats.NkeyOptionFromSeed(filepath.Join(r.Dir, "keys", who+".nk"))
	if err != nil {
		r.Fatal(err)
	}
	conn, err = nats.Connect(r.Node.Ready().NATSURL, key, nats.CustomInboxPrefix("_INBOX.main."+who), nats.Timeout(testnode.WaitTimeout),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { forbidden <- err }))
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(conn.Close)
	return conn, forbidden
}

// No user can access the log or another user's replies, whether by publishing, by subscribing, or
// by choosing a reply subject (specification section 12).
func TestUsersCannotWriteToLog(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	e := r.Submit("r", "c")
	before := r.LastSeq()
	for _, who := range []string{"producer", "operator", "auditor", "approver", "executor"} {
		conn, forbidden := dialRaw(r, who)
		for _, subject := range []string{"effects.log", "effects.node.x", "effects.event.main.charge.settled", "effects.denied.main.x",
			"effects.api.main.other.effect.submit", "effects.requests.main.other", "$JS.API.STREAM.DELETE.EFFECTS", "$JS.API.STREAM.PURGE.EFFECTS",
			"$JS.API.STREAM.MSG.DELETE.EFFECTS", "$JS.API.STREAM.UPDATE.EFFECTS", "$JS.API.CONSUMER.CREATE.EFFECTS.x", "_INBOX.main.x.y", "_R_.x.y", "$SYS.REQ.USER.INFO2"} {
			if who == "auditor" && isConsumerChange(subject) {
				wantConsumerRefusal(t, conn, subject, "only on EFFECT_FEED")
				continue
			}
			if err := conn.Publish(subject, []byte("forged")); err != nil {
				t.Fatal(err)
			}
			if err := testnode.Receive(t, who+" is forbidden to publish on "+subject, forbidden); !errors.Is(err, nats.ErrPermissionViolation) {
				t.Errorf("%s on %s: %v", who, subject, err)
			}
		}
		for _, subject := range []string{"_INBOX.>", "_INBOX.main.>", "_INBOX.main.other.>", "effects.>", "effects.log", "effects.api.>", "_R_.>", ">"} {
			if who == "auditor" && strings.HasPrefix(subject, "_INBOX.") {
				continue // see TestAuditorTakesNothingWhileUsersAndSettingsChange
			}
			if _, err := conn.SubscribeSync(subject); err != nil {
				t.Fatal(err)
			}
			if err := testnode.Receive(t, who+" is forbidden to subscribe "+subject, forbidden); !errors.Is(err, nats.ErrPermissionViolation) {
				t.Errorf("%s on %s: %v", who, subject, err)
			}
		}
	}
	// Callers choose their own reply subjects, but they must not be able to direct a reply to a
	// protected subject.
	for _, reply := range []string{"effects.log", "effects.node.x", "$JS.API.STREAM.DELETE.EFFECTS", "_INBOX.main.operator.x", "effects.api.main.operator.task.close"} {
		for who, verbRequests := range map[string]map[string]string{
			"producer": {"effects.api.main.producer.effect.get": `{"effect_id":"` + string(e.EffectID) + `"}`, "effects.api.main.producer.ledger.status": "",
				"effects.api.main.producer.effect.submit": newRequestWithPayload(validPayload), "$SRV.PING": "", "$SRV.INFO.effectd": ""},
			"auditor": {"$JS.API.DIRECT.GET.EFFECTS": `{"seq":1}`, "$JS.API.STREAM.MSG.GET.EFFECTS": `{"seq":1}`, "$JS.API.STREAM.INFO.EFFECTS": "",
				"$JS.API.CONSUMER.MSG.NEXT.EFFECTS.audit-main-auditor": `{"batch":10,"no_wait":true}`},
		} {
			conn, _ := dialRaw(r, who)
			for subject, body := range verbRequests {
				if err := conn.PublishRequest(subject, reply, []byte(body)); err != nil {
					t.Fatal(err)
				}
			}
			// This round trip ensures that the requests above were processed.
			if _, err := conn.Request("effects.api.main."+who+".ledger.status", nil, testnode.WaitTimeout); err != nil {
				t.Fatal(err)
			}
		}
	}
	again := r.Submit("r", "c")
	if again.EffectID != e.EffectID || r.LastSeq() != before {
		t.Fatalf("the log went from entry %d to %d", before, r.LastSeq())
	}
	testnode.FoldAndCheck(t, testnode.ReadAll(t, r.AttachLog()))
	s.CheckSends(t, 1)
}

// A client without a key, or with an unknown key, cannot connect.
func TestAnonymousClientCannotConnect(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	if _, err := nats.Connect(r.Node.Ready().NATSURL, nats.Timeout(testnode.WaitTimeout)); !errors.Is(err, nats.ErrAuthorization) {
		t.Error(err)
	}
	stranger := testnode.New(t, testnode.NewService(t))
	key, err := nats.NkeyOptionFromSeed(filepath.Join(stranger.Dir, "keys", "operator.nk"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := nats.Connect(r.Node.Ready().NATSURL, key, nats.Timeout(testnode.WaitTimeout)); !errors.Is(err, nats.ErrAuthorization) {
		t.Error(err)
	}
}
