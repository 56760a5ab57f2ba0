package console_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

func TestMain(m *testing.M) {
	defer tiertest.Tune()()
	m.Run()
}

// waitTimeout is how long any wait may take before the test fails.
const waitTimeout = 3 * time.Minute

const fixturePolicy = `
permit (principal in Role::"producer", action in [Action::"commit", Action::"request_approval"], resource);
@id("large-payments") @reason("more than USD 50.00 is looked at by a person")
forbid (principal, action == Action::"commit", resource == Operation::"charge") when { context.max_cost.usd_cents > 5000 };
@id("operators-oversee")
permit (principal in Role::"operator", action in [Action::"observe", Action::"reconcile", Action::"resubmit", Action::"settle", Action::"acknowledge", Action::"correct"], resource);
@id("others-observe")
permit (principal, action == Action::"observe", resource);
`

const noteContract = `
name: note
version: 1
payload: plain
input:
  type: object
  required: [text]
  additionalProperties: false
  properties: {text: {type: string}}
resource: note
cost: {notes: "1"}
adapter: {kind: file, root: ROOT, path: note.txt, content: payload.text}
`

// A fixture is a node with a console and a fake payment service.
type fixture struct {
	testing.TB
	dir      string
	service  *payments.Service
	node     *embedded.Node
	url      string // public URL of the console
	producer *client.Client
	stop     func() // stops the node
	users    map[string]*client.Client
	options  embedded.Options
	config   string        // contents of effectd.yaml
	policy   string        // contents of policy.cedar
	trust    *tls.Config   // trusts the certificates of the test's servers
	dialAddr func() string // if set, returns the address to dial instead of resolving url
}

// newFixture starts a node with an empty ledger. The `edits` functions can modify the fixture
// before the node starts.
func newFixture(t testing.TB, edits ...func(*fixture)) *fixture {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	w := &fixture{TB: t, dir: filepath.Join(t.TempDir(), "data"), users: map[string]*client.Client{}, policy: fixturePolicy, config: "node: node-1\nlimits: {effect_records: 1000000, live_bytes: 4GiB}\n"}
	w.options = embedded.Options{Data: w.dir, Listen: "127.0.0.1:0", Console: "127.0.0.1:0", Logger: log}
	var err error
	if w.service, err = payments.Open("secret"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.service.Close(context.Background()) })
	if _, err = embedded.Init(t.Context(), embedded.InitOptions{Data: w.dir, Logger: log}); err != nil {
		t.Fatal(err)
	}
	for _, edit := range edits {
		edit(w)
	}
	for name, text := range map[string]string{"operations/charge.yaml": payments.Contract(w.service.URL) + "  resubmit_same_key: true\n", "secrets/" + payments.Token: "secret\n", "policy.cedar": w.policy, "effectd.yaml": w.config,
		"operations/note.yaml": strings.Replace(noteContract, "ROOT", t.TempDir(), 1)} {
		w.writeFile(name, text)
	}
	w.node, err = embedded.Start(t.Context(), w.options)
	if err != nil {
		t.Fatal(err)
	}
	w.stop = sync.OnceFunc(func() {
		if err := w.node.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		for _, c := range w.users {
			c.Close()
		}
		w.stop()
	})
	w.url = w.node.Ready().ConsoleURL
	if w.url == "" {
		t.Fatal("the node reports no console URL")
	}
	w.openTask("shop", 1_000_000)
	w.producer = w.clientAs("producer")
	return w
}

func (f *fixture) writeFile(name, text string) {
	f.Helper()
	file := filepath.Join(f.dir, name)
	err := os.MkdirAll(filepath.Dir(file), 0o700)
	if err == nil {
		err = os.WriteFile(file, []byte(text), 0o600)
	}
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) keyPath(who string) string { return filepath.Join(f.dir, "keys", who+".nk") }

// clientAs returns a client for a user of the main tenant.
func (f *fixture) clientAs(who string) *client.Client {
	f.Helper()
	if f.users[who] == nil {
		var options []nats.Option
		if strings.HasPrefix(f.node.Ready().NATSURL, "tls://") { // behind a proxy, only the console has TLS
			options = append(options, nats.Secure(f.trust))
		}
		c, err := client.Dial(f.node.Ready().NATSURL, f.keyPath(who), "main", events.Principal(who), options...)
		if err != nil {
			f.Fatal(err)
		}
		f.users[who] = c
	}
	return f.users[who]
}

func (f *fixture) openTask(task events.TaskID, cents int64) {
	f.Helper()
	_, err := f.clientAs("operator").TaskOpen(f.Context(), wire.TaskOpenRequest{TaskID: task, Budgets: events.Amounts{"usd_cents": cents, "notes": 10, "effects": 1_000_000}, Holders: []events.Actor{"main/producer"}, ExpiresInMS: (24 * time.Hour).Milliseconds()})
	if err != nil {
		f.Fatal(err)
	}
}

// openSubtask opens a task under `parent` with a budget of the given number of cents.
func (f *fixture) openSubtask(parent, task events.TaskID, cents int64) {
	f.Helper()
	_, err := f.clientAs("operator").TaskOpen(f.Context(), wire.TaskOpenRequest{TaskID: task, Parent: parent, Budgets: events.Amounts{"usd_cents": cents, "effects": 1_000_000},
		Holders: []events.Actor{"main/producer"}, ExpiresInMS: (20 * time.Hour).Milliseconds()})
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) pause(scope wire.PauseScope) {
	f.Helper()
	if _, err := f.clientAs("operator").Pause(f.Context(), wire.PauseRequest{PauseScope: scope, Reason: "planned maintenance"}); err != nil {
		f.Fatal(err)
	}
}

// submit submits an effect for the given operation. It returns the effect even if it was refused.
func (f *fixture) submit(task events.TaskID, operation events.OperationName, step string, payload map[string]any, wait string) (wire.Effect, error) {
	run, causal := events.RunID("run-"+step[len(step)-1:]), events.CausalID(step)
	x, err := f.producer.Submit(f.Context(), wire.SubmitRequest{Wait: wait, TimeoutMS: waitTimeout.Milliseconds(),
		PrepareRequest: wire.PrepareRequest{TaskID: task, Operation: operation, Payload: events.CanonicalOf(payload),
			SealedContext: wire.SealedContext{RunID: &run, CausalID: &causal}}})
	if refusal := (*wire.Error)(nil); errors.As(err, &refusal) && refusal.Effect != nil {
		return *refusal.Effect, nil
	}
	return x, err
}

// pay submits a charge. It waits until the effect is terminal, unless the charge needs approval.
func (f *fixture) pay(task events.TaskID, run, step, account string, cents int) wire.Effect {
	f.Helper()
	r, s := events.RunID(run), events.CausalID(step)
	ask := wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: task, Operation: "charge",
		Payload: events.CanonicalOf(map[string]any{"account": account, "amount": cents}), SealedContext: wire.SealedContext{RunID: &r, CausalID: &s}}, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()}
	if cents > 5000 {
		ask.Wait = wire.WaitNone
	}
	x, err := f.clientAs("producer").Submit(f.Context(), ask)
	if err != nil {
		f.Fatal(err)
	}
	return x
}

// submitNote submits an effect that writes text to a file.
func (f *fixture) submitNote(text string) wire.Effect {
	f.Helper()
	run, step := events.RunID("notes"), events.CausalID("one")
	x, err := f.clientAs("producer").Submit(f.Context(), wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "note",
		Payload: events.CanonicalOf(map[string]string{"text": text}), SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil || x.Outcome != events.OutcomeSucceeded {
		f.Fatal(x.State, x.Outcome, err)
	}
	return x
}

// payWithLostResponse submits a charge whose response is dropped.
func (f *fixture) payWithLostResponse(run, step, account string, cents int) wire.Effect {
	f.Helper()
	f.service.LoseNext()
	x := f.pay("shop", run, step, account, cents)
	if x.State != wire.StateUnknown {
		f.Fatalf("want an unknown effect: %s", events.CanonicalOf(x))
	}
	return x
}

// requestSignInLink returns a sign-in link for a user.
func (f *fixture) requestSignInLink(who string) string {
	f.Helper()
	at, err := console.Link(f.Context(), &http.Client{Transport: f.transport()}, f.url, "", events.ActorOf("main", events.Principal(who)), f.newSigner(who))
	if err != nil {
		f.Fatal(err)
	}
	return at
}

func (f *fixture) newSigner(who string) func(string) (policy.Signed, error) {
	return func(text string) (policy.Signed, error) {
		seed, err := os.ReadFile(f.keyPath(who))
		if err != nil {
			return policy.Signed{}, err
		}
		return policy.Sign([]byte(strings.TrimSpace(string(seed))), text)
	}
}

// transport returns an HTTP transport that resolves the console's name and trusts its certificate.
func (f *fixture) transport() http.RoundTripper {
	if f.dialAddr == nil {
		// Any parallel test can close the idle connections of the default transport, which fails a
		// request whose response has no body. A restart would also leave dead connections in a pool.
		return &http.Transport{DisableKeepAlives: true}
	}
	return &http.Transport{DisableKeepAlives: true, TLSClientConfig: f.trust, DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, f.dialAddr())
	}}
}

// browser is an HTTP client that stores cookies and does not follow redirects.
type browser struct {
	*fixture
	cookies  []*http.Cookie
	location string // the target of the last response's redirect
}

// newSignedInBrowser returns a browser that is signed in as a user.
func (f *fixture) newSignedInBrowser(who string) *browser {
	f.Helper()
	b := &browser{fixture: f}
	if status, text := b.post(strings.TrimPrefix(f.requestSignInLink(who), f.url), nil); status != http.StatusSeeOther {
		f.Fatalf("sign in as %s: %d\n%s", who, status, text)
	}
	return b
}

// send sends a request. The headers are alternating names and values.
func (b *browser) send(method, path string, form url.Values, headers ...string) (status int, text string) {
	b.Helper()
	r, err := http.NewRequestWithContext(b.Context(), method, b.url+path, strings.NewReader(form.Encode()))
	if err != nil {
		b.Fatal(err)
	}
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Origin", b.url)
	}
	for _, c := range b.cookies {
		r.AddCookie(c)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
	}
	answer, err := b.transport().RoundTrip(r)
	if err != nil {
		b.Fatal(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		b.Fatal(err)
	}
	if to := answer.Header.Get("Location"); to != "" {
		b.location = to
	}
	for _, got := range answer.Cookies() {
		b.cookies = slices.DeleteFunc(slices.Clone(b.cookies), func(c *http.Cookie) bool { return c.Name == got.Name })
		if got.MaxAge >= 0 {
			b.cookies = append(b.cookies, got)
		}
	}
	return answer.StatusCode, unbrokenPattern.ReplaceAllString(string(body), "$1")
}

// unbrokenPattern matches the markup around an amount, which would interrupt the phrases in tests.
var unbrokenPattern = regexp.MustCompile(`<span class="unbroken">([^<]*)</span>`)

func (b *browser) get(path string) (int, string) {
	b.Helper()
	return b.send(http.MethodGet, path, nil)
}

func (b *browser) post(path string, form url.Values) (int, string) {
	b.Helper()
	return b.send(http.MethodPost, path, form)
}

// csrfToken returns the session's CSRF token.
func (b *browser) csrfToken() string {
	b.Helper()
	_, text := b.get("/")
	_, text, found := strings.Cut(text, `name="token" value="`)
	if !found {
		b.Fatal("the page has no CSRF token")
	}
	token, _, _ := strings.Cut(text, `"`)
	return token
}

// newBusyFixture returns a ledger with many settled effects and a few that need attention.
func newBusyFixture(t testing.TB) *fixture {
	w := newFixture(t)
	people := []string{"alice", "bob", "carla", "deniz", "emre", "fatou", "gita"}
	for i := range 60 {
		w.pay("shop", "orders-"+fmt.Sprint(i/10), fmt.Sprint("order-", i), people[i%len(people)], 250+37*i)
	}
	w.openTask("returns", 9000)
	w.pay("returns", "refunds", "r-1", "hana", 4900)
	w.pay("returns", "refunds", "r-2", "ivan", 3300)
	w.payWithLostResponse("night", "invoice-7", "mallory", 3450)
	w.payWithLostResponse("night", "invoice-8", "nadia", 120)
	w.pay("shop", "night", "invoice-9", "oleg", 250_000)
	w.pay("shop", "night", "invoice-10", "petra", 7_500)
	w.pay("shop", "night", "invoice-11", "quentin", 18_000)
	return w
}

// unknownEffectID returns the ID of an unknown effect.
func (f *fixture) unknownEffectID() events.EffectID {
	f.Helper()
	list, err := f.clientAs("operator").List(f.Context(), wire.ListRequest{State: string(wire.StateUnknown)})
	if err != nil || len(list.Items) == 0 {
		f.Fatal("no unknown effect: ", err)
	}
	return list.Items[0].EffectID
}
