package e2e

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// troubleContract is the file of every operation of a [troubledSite]. The service responds with the
// status in `answer`, until the operation is repaired.
const troubleContract = `name: NAME
version: 1
because: {no_effect_on_server_error: the test's service pays only with a 2xx}
input:
  type: object
  required: [invoice, answer]
  additionalProperties: false
  properties: {invoice: {type: string}, answer: {type: integer}}
resource: invoice/${payload.invoice}
exposes: [invoice, answer]
cost: {usd_cents: "100"}
expires: 200h
timeout: 5m
secrets: [HOOK, KEY_NAME]
adapter: {kind: http, method: POST, url: URL/NAME, headers: {Authorization: "${secret.KEY_NAME}"}}
idempotency: {header: Idempotency-Key, scope: account, retention: 240h}
outcomes:
  - {when: response.status == 201, outcome: succeeded, means: completed}
  - {when: response.status == 202, outcome: succeeded, means: accepted}
  - {when: response.status == 206, outcome: partial}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
  - {when: response.status == 409, outcome: failed}
  - {when: response.status == 422, outcome: no_effect}
  - {when: "response.status in [401, 429, 503]", outcome: no_effect, retry: true}
webhook:
  verify: {scheme: hmac_sha256, secret: HOOK, header: X-Signature}
  key: request.json.key
  rules:
    - {when: request.json.type == "paid", outcome: succeeded, means: completed}
`

const troubleQuery = `reconcile:
  query: {url: "URL/NAME/${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: succeeded, means: completed}
    - {when: 'response.status == 404 && "x-no-record" in response.headers', not_found: true}
  not_found_is_conclusive: true
  settling_window: 1s
`

const troublePolicy = `
@id("eu-commits")
permit (principal in Role::"producer", action == Action::"commit", resource is Operation) when { principal in Tenant::"eu" };
`

// A troubledSite has the production layout, two tenants, and an operation and a task for each trouble.
type troubledSite struct {
	*agingSite
	url        string
	down       *stoppedService
	remembered map[string]wire.Effect
	repaired   sync.Map      // by operation
	release    chan struct{} // lets the service respond to a request for the status 504
}

// troubleUsers maps each tenant to its operator. That of eu is not named after the role.
var troubleUsers = map[string]string{"main": "operator", "eu": "olga"}

func newTroubledSite(t *testing.T) *troubledSite {
	s := &troubledSite{agingSite: newAgingSite(t, testkit.Effectd(t)), down: newStoppedService(t), release: make(chan struct{}),
		remembered: map[string]wire.Effect{}}
	s.env = append(s.env, "EFFECTD_DATA=elsewhere") // a printed command must name the ledger itself
	s.limitSettings = "log_bytes: 64MiB, prepared_per_principal: 5"
	s.url = testkit.StartService(t, s.answer).URL
	s.check(os.Remove(s.path(agingRules + "/operations/mail.yaml")))
	s.write(agingRules+"/secrets/HOOK", invoiceSecret)
	s.writeCertificate("tls/server.pem", "tls/server.key", 365*oneDay)
	s.editRules("policy.cedar", func(text string) string { return text + troublePolicy })
	return s
}

func (s *troubledSite) answer(w http.ResponseWriter, r *http.Request) {
	var payload struct {
		Answer int `json:"answer"`
	}
	_ = json.UnmarshalRead(r.Body, &payload) // a query has no body
	name := strings.Split(r.URL.Path, "/")[1]
	_, isRepaired := s.repaired.Load(name)
	switch {
	case r.Method == http.MethodGet && isRepaired:
		w.WriteHeader(http.StatusOK)
	case r.Method == http.MethodGet:
		w.Header().Set("X-No-Record", "true")
		w.WriteHeader(http.StatusNotFound)
	case isRepaired:
		w.WriteHeader(http.StatusCreated)
	case payload.Answer == http.StatusServiceUnavailable:
		w.Header().Set("Retry-After", "80000")
		w.WriteHeader(payload.Answer)
	case payload.Answer == http.StatusGatewayTimeout:
		select {
		case <-s.release:
		case <-r.Context().Done():
		}
		w.WriteHeader(payload.Answer)
	default:
		w.WriteHeader(payload.Answer)
	}
}

func (s *troubledSite) editRules(file string, change func(string) string) {
	s.write(agingRules+"/"+file, change(readFile(s.T, s.path(agingRules+"/"+file))))
}

func (s *troubledSite) owner(args ...string) cmdResult {
	s.Helper()
	return s.must(append(args, "--data", s.data)...)
}

func (s *troubledSite) startNode(flags ...string) {
	s.serve(time.Hour, append(flags, "--data", s.data)...)
}

// A scene is the part of a [troubledSite] that belongs to one trouble in one tenant.
type scene struct {
	*troubledSite
	trouble
	tenant string
}

func (x scene) writeOperation() {
	url := x.url
	if x.isDown {
		url = "http://" + x.down.address
	}
	text := troubleContract + x.rules
	if x.edit != nil {
		text = x.edit.Replace(text)
	}
	x.writeSecret("first-secret")
	x.write(agingRules+"/operations/"+x.name+".yaml", strings.NewReplacer("KEY_NAME", x.secret(), "NAME", x.name, "URL", url).Replace(text))
}

func (x scene) secret() string           { return "KEY_" + strings.ToUpper(x.name) }
func (x scene) writeSecret(value string) { x.write(agingRules+"/secrets/"+x.secret(), value) }

// producer is the trouble's own user, if it needs one.
func (x scene) producer() string {
	if x.hasProducer {
		return x.name
	}
	return "producer"
}

// as runs a command in process, which is much cheaper, so it must not depend on the site's clock.
func (x scene) as(user string, args ...string) cmdResult {
	x.Helper()
	return effectd(x.T, append(args, "--as", x.tenant+"/"+user, "--data", x.path(x.data))...)
}

func (x scene) operate(args ...string) cmdResult {
	x.Helper()
	return x.as(troubleUsers[x.tenant], args...).want(x.T, 0)
}

func (x scene) open() {
	if x.hasProducer {
		x.owner("user", "add", x.name, "--role", "producer", "--tenant", x.tenant, "--expires", "2400h")
	}
	x.operate("task", "open", x.name, "--budget", "USD=100", "--holder", x.producer(), "--expires", "1000h")
}

func (x scene) requestArgs(verb, step string, answer int, more ...string) []string {
	return append([]string{verb, "-t", x.name, "-o", x.name, "--run-id", x.name, "--step", step, "--json",
		fmt.Sprintf(`{"invoice":%q,"answer":%d}`, step, answer)}, more...)
}

// request does not check the exit code, because many troubles begin with a refusal.
func (x scene) request(step string, answer int, more ...string) cmdResult {
	x.Helper()
	return x.as(x.producer(), x.requestArgs("submit", step, answer, more...)...)
}

// send requests an effect, and returns its ID once it has a result.
func (x scene) send(step string, answer int, more ...string) string {
	x.Helper()
	r := x.request(step, answer, append(more, "--wait", "terminal", "--timeout", "50s")...)
	return string(decodeJSON[wire.Effect](x.T, r).EffectID)
}

// withToken issues a token, passes the flags that use it, and returns it.
func (x scene) withToken(use func(flags ...string)) (token string) {
	token = strings.TrimSpace(x.owner("user", "token", x.producer(), "--tenant", x.tenant).out)
	use("--api-url", "http://"+x.api, "--api-token-file", x.write("token", token))
	return token
}

func (x scene) removeToken(token string) {
	x.owner("user", "remove-token", x.producer(), token, "--tenant", x.tenant)
}

func (x scene) pause()  { x.operate("pause", "--task", x.name, "--reason", "a test") }
func (x scene) repair() { x.repaired.Store(x.name, true) }

func (x scene) correct(id string, flags ...string) {
	x.operate(withEvidence("a statement", append([]string{"correct", id, "--cost", "USD=0", "--yes"}, flags...)...)...)
}

func (x scene) get(id string) wire.Effect {
	x.Helper()
	return decodeJSON[wire.Effect](x.T, x.as(troubleUsers[x.tenant], "get", id, "--json"))
}

// remember keeps an effect for [scene.recall], because its record will be collected.
func (x scene) remember(e wire.Effect) { x.remembered[x.tenant+"/"+x.name] = e }
func (x scene) recall() wire.Effect    { return x.remembered[x.tenant+"/"+x.name] }

// listKeyOf records a step's first idempotency key as already sent, and returns it.
func (x scene) listKeyOf(step string) events.IdempotencyKey {
	status := decodeJSON[wire.Status](x.T, x.run("ledger", "status", "--json", "--data", x.data)) // exits with 1 while operations are blocked
	named := fmt.Sprintf(`{"causal_id":%q,"ledger_id":%q,"run_id":%q,"tenant":%q,"v":2}`, step, status.LedgerID, x.name, x.tenant)
	key := fmt.Sprintf("ek_%x", sha256.Sum256([]byte(named)))
	x.owner("ledger", "confirm-place", "--allow", x.name, "--already-sent", x.write("sent.txt", key))
	return events.IdempotencyKey(key)
}

// repeatFromGap requests a step whose key is listed, and returns its effect's ID.
func (x scene) repeatFromGap(step string) string {
	r := x.request(step, http.StatusCreated)
	e := decodeJSON[wire.Effect](x.T, r)
	if e.FromGap == nil {
		x.Fatalf("the repeat = %s%s, want an effect from the gap", r.out, r.err)
	}
	return string(e.EffectID)
}

// reportPaid delivers the service's webhook about an effect.
func (x scene) reportPaid(id string) { x.reportPaidKey(x.get(id).IdempotencyKey) }

func (x scene) reportPaidKey(key events.IdempotencyKey) {
	body := fmt.Sprintf(`{"type":"paid","key":%q}`, key)
	mac := hmac.New(sha256.New, []byte(invoiceSecret))
	mac.Write([]byte(body))
	request, err := http.NewRequestWithContext(x.Context(), http.MethodPost, "http://"+x.api+"/hooks/"+x.name, strings.NewReader(body))
	x.check(err)
	request.Header.Set("X-Signature", hex.EncodeToString(mac.Sum(nil)))
	response, err := http.DefaultClient.Do(request)
	x.check(err)
	x.check(response.Body.Close())
}

// A printedItem is an item as `effectd attention` prints it.
type printedItem struct {
	text    string
	choice  string   // the text of the first choice
	command []string // its arguments, or nil
}

var firstChoicePattern = regexp.MustCompile(`\n  → (.*?)(?::\s+effectd (.*))?(?:\n|$)`)

func (x scene) readAttention() string {
	user := troubleUsers[x.tenant]
	if x.breaksStore { // the node keeps reopening the store; in process, a lost reply would use up the test's deadline
		return x.run("attention", "--as", x.tenant+"/"+user, "--data", x.path(x.data)).out
	}
	return x.as(user, "attention").out
}

// findItem returns the trouble's item, or nil.
func (x scene) findItem() *printedItem {
	heading := `(\d+ )?` + string(x.cause)
	if x.cause == wire.AttentionRejected {
		heading = `\d+ (not done|absent)`
	}
	if !x.hasNoOperation {
		heading = x.name + "  " + heading
	}
	text := regexp.MustCompile(`(?m)^` + heading + `,.*\n(?: .*\n)*`).FindString(x.readAttention())
	first := firstChoicePattern.FindStringSubmatch(text)
	if first == nil {
		return nil
	}
	item := &printedItem{text: text, choice: first[1]}
	if first[2] != "" {
		item.command = splitLikeShell(x.T, first[2])
	}
	return item
}

// await polls less often than [eventually], because some items take a minute to appear.
func (x scene) await(what string, ok func(*printedItem) bool) *printedItem {
	x.Helper()
	deadline := time.Now().Add(waitTimeout)
	for delay := 50 * time.Millisecond; ; delay = min(2*delay, 3*time.Second) {
		if item := x.findItem(); ok(item) {
			return item
		}
		if time.Now().After(deadline) {
			x.Fatalf("timed out waiting until %s in %s:\n%s", what, x.tenant, x.readAttention())
		}
		time.Sleep(delay)
	}
}

func (x scene) awaitItem() *printedItem {
	x.Helper()
	return x.await("the item appears", func(i *printedItem) bool { return i != nil && strings.Contains(i.text, x.says) })
}

// confirmedCommands ask a question, which a test without a terminal answers with --yes.
var confirmedCommands = []string{"retry", "dismiss", "revoke", "correct", "match", "task"}

// runPrinted fills the placeholders of a printed command, as its reader would, and runs it.
func (x scene) runPrinted(command []string) {
	x.Helper()
	args := slices.Clone(command)
	fill := strings.NewReplacer(append(x.fill, "TEXT", "checked", "UNIT", "USD", "=N", "=500")...)
	for i, arg := range args {
		switch arg {
		case "EFFECT":
			list := x.operate("list", "--attention", "--operation", x.name, "--json")
			args[i] = string(decodeJSON[wire.List[wire.Effect]](x.T, list).Items[0].EffectID)
		case "NAME":
			args[i] = strings.TrimSuffix(strings.TrimPrefix(args[i-1], "--"), "-column")
		default:
			args[i] = fill.Replace(arg)
		}
	}
	if slices.Contains(confirmedCommands, args[0]) {
		args = append(args, "--yes")
	}
	r := x.run(args...)
	x.Logf("effectd %s\n%s%s", strings.Join(args, " "), r.out, r.err)
	if r.code != 0 && !x.breaksStore {
		x.Fatalf("exit code = %d, want 0", r.code)
	}
}
