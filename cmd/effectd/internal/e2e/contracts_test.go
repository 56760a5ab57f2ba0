package e2e

import (
	"bytes"
	"cmp"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/chaos"
	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// contractText returns the text of a bundled contract, as written by `effectd init`.
func contractText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(programDir + "/contracts/" + name + ".yaml")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// `init` prints the path of each secret and creates the secrets directory.
func TestInitPrintsSecretPaths(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	file := filepath.Join(dir, "secrets", "PAYMENTS_KEY")
	effectd(t, "init", "--example", "card-payment", "--data", dir).want(t, 0).wantStdout(t, file)
	if err := os.WriteFile(file, []byte("key"), 0o600); err != nil {
		t.Error(err)
	}
}

func TestInitHelpListsContracts(t *testing.T) {
	t.Parallel()
	help := strings.FieldsFunc(effectd(t, "init", "--help").want(t, 0).out, func(r rune) bool { return strings.ContainsRune(" \n,.", r) })
	for _, name := range node.ContractNames(bundledFiles) {
		if !slices.Contains(help, name) {
			t.Errorf("the help does not list %s", name)
		}
	}
}

// A documentedResponse is a test case in contracts/testdata, to which docs/reference/contracts.md
// refers its readers.
type documentedResponse struct {
	Status  int64
	Headers map[string]string
	Body    string
	Proves  string // the outcome, followed by ", accepted" or ", retryable" if that applies
	Note    string // for readers, and not checked
}

// Each contract classifies responses as its file in contracts/testdata describes.
func TestContractsClassifyDocumentedResponses(t *testing.T) {
	t.Parallel()
	const dir = programDir + "/contracts/testdata/"
	names := node.ContractNames(bundledFiles)
	if files, err := os.ReadDir(dir); err != nil || len(files) != len(names) {
		t.Errorf("found %d files of responses (error %v), want one for each of the %d contracts", len(files), err, len(names))
	}
	for _, name := range names {
		c, err := operation.Propose(name, []byte(contractText(t, name)))
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(dir + name + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		var responses []documentedResponse
		decoder := yaml.NewDecoder(bytes.NewReader(text))
		decoder.KnownFields(true)
		if err := decoder.Decode(&responses); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if len(responses) < 4 {
			t.Errorf("%s has %d documented responses, want at least 4", name, len(responses))
		}
		for _, r := range responses {
			if r.Status < 100 || r.Status > 999 {
				t.Errorf("%s: status = %d, want three digits", name, r.Status)
			}
			response := operation.Response{Status: r.Status, Headers: r.Headers, Body: []byte(r.Body)}
			verdict, _ := c.Classify(response, operation.Input{Precondition: c.SamplePrecondition("u1")})
			got := cmp.Or(string(verdict.Outcome), "unknown")
			if verdict.Outcome == events.OutcomeSucceeded && verdict.Means == events.MeansAccepted {
				got += ", accepted"
			}
			if verdict.Retry {
				got += ", retryable"
			}
			if got != r.Proves {
				t.Errorf("%s concludes %q from %d %v %s, want %q", name, got, r.Status, r.Headers, r.Body, r.Proves)
			}
		}
	}
}

// Every shipped contract chooses its `expires`, which its permits can reach, and keeps trying until
// then. That includes the complete operation files in the manual.
func TestShippedContractsCanWait(t *testing.T) {
	t.Parallel()
	texts := map[string]string{"note": strings.Replace(node.NoteContract, "ROOT", "/notes", 1)}
	for _, name := range node.ContractNames(bundledFiles) {
		texts[name] = contractText(t, name)
	}
	for name, text := range texts {
		c, err := operation.Propose(name, []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		price := fmt.Sprintf("An outage can leave %d effects unknown", int64(c.Concurrency)+c.HoldAfter-1)
		if name != "note" && !strings.Contains(text, price) {
			t.Errorf("%s does not state the price of its concurrency, want %q", name, price)
		}
		if i := c.Idempotency; i != nil && i.Retention > 0 && i.Retention < c.Expires {
			t.Errorf("%s expires after %s, want at most the key's retention of %s", name, c.Expires, i.Retention)
		}
	}
	pages, err := filepath.Glob(repoDir + "/docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	operationFile := regexp.MustCompile("(?ms)^name: [a-z_-]+\\nversion: .*?^(?:```|[A-Z]+)$")
	for _, page := range append(pages, repoDir+"/README.md", repoDir+"/events/client/typescript/README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for i, file := range operationFile.FindAllString(string(text), -1) {
			texts[fmt.Sprintf("%s, file %d", page, i+1)] = file
		}
	}
	if inManual := len(texts) - len(node.ContractNames(bundledFiles)) - 1; inManual < 10 {
		t.Errorf("found %d operation files in the manual, want at least 10", inManual)
	}
	for name, text := range texts {
		if strings.Contains(text, "kind: caller") { // the node does not send it
			continue
		}
		if !strings.Contains(text, "\nexpires: ") {
			t.Errorf("%s has no expires, want one that suits its action", name)
		}
		isExempt := strings.Contains(name, "specification") || strings.Contains(text, "\nread_only: true")
		if !isExempt && !strings.Contains(text, "\nkeep_trying: true") {
			t.Errorf("%s leaves retries to its producer, want keep_trying", name)
		}
	}
}

// Every rule that concludes no_effect or failed cites one of the sources at the top of its file, in
// the comment above the rule or on its own lines. So does a not_found rule if it is conclusive.
func TestContractsCiteSourcesForRefusals(t *testing.T) {
	t.Parallel()
	citation := regexp.MustCompile(`\[([a-z]+)[] ]`)
	for _, name := range node.ContractNames(bundledFiles) {
		text := contractText(t, name)
		conclusions := `outcome: "?(no_effect|failed)`
		if strings.Contains(text, "not_found_is_conclusive: true") {
			conclusions += `|not_found: true`
		}
		conclusion := regexp.MustCompile(conclusions)
		cited, inComment, rules := false, false, 0
		for i, line := range strings.Split(text, "\n") {
			code, comment, _ := strings.Cut(strings.TrimSpace(line), "# ")
			isComment := code == "" || code == "#"
			if !inComment && (isComment || strings.HasPrefix(code, "- ")) {
				cited = false // the next rule begins
			}
			inComment = isComment
			for _, source := range citation.FindAllStringSubmatch(comment, -1) {
				cited = true
				if !strings.Contains(text, "\n# ["+source[1]+"] ") {
					t.Errorf("%s.yaml:%d: [%s] is not among the file's sources", name, i+1, source[1])
				}
			}
			if conclusion.MatchString(code) {
				rules++
				if !cited {
					t.Errorf("%s.yaml:%d: the rule cites nothing, want the source that proves its outcome", name, i+1)
				}
			}
		}
		if rules == 0 {
			t.Errorf("%s.yaml: found no rule that concludes no_effect or failed, want at least one", name)
		}
		if strings.Contains(text, "[assumed]") && !strings.HasPrefix(text, "# A template") {
			t.Errorf("%s.yaml assumes an outcome, which only a template may do", name)
		}
	}
}

// `doctor` names an operation that has the rules of an outdated example, even if the user has
// renamed it, until that version is retired. The fixture is the example from version 0.3.0.
func TestDoctorReportsOutdatedExamples(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	effectd(t, "init", "--data", dir).want(t, 0)
	operations := filepath.Join(dir, "operations")
	for _, name := range node.ContractNames(bundledFiles) {
		writeFileInDir(t, operations, name+".yaml", contractText(t, name))
	}
	old, err := os.ReadFile("testdata/delete-object-0.3.0.yaml")
	if err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, operations, "purge.yaml", strings.Replace(string(old), "name: delete-object", "name: purge", 1))
	const warning = "has rules from an outdated"
	out := effectd(t, "doctor", "--data", dir).out
	if strings.Count(out, warning) != 1 || !containsInOrder(out, "purge version 1", "delete-object", "operation retire", "purge 1") {
		t.Errorf("doctor printed %s\nwant one warning, about purge", out)
	}
	// Only the second command acts on this ledger.
	out = effectd(t, "doctor", "--data", dir, "--config", dir).out
	if !containsInOrder(out, "effectd init --example delete-object --data DIR;", "effectd operation retire --data "+dir) {
		t.Errorf("doctor printed %s\nwant this ledger's flags in operation retire, but not in init", out)
	}
	writeFileInDir(t, dir, "retired.yaml", "retired: [{operation: purge, version: 1}]\n")
	if out := effectd(t, "doctor", "--data", dir).out; strings.Contains(out, warning) {
		t.Errorf("doctor printed %s\nwant no warning about a retired version", out)
	}
}

// `doctor` recognizes the examples of version 0.5.0 whose refusals accept any error code.
func TestDoctorReportsExamplesWithoutErrorCodes(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	effectd(t, "init", "--data", dir).want(t, 0)
	if err := os.CopyFS(filepath.Join(dir, "operations"), os.DirFS(filepath.Join(release5.extract(t), "cmd/effectd/contracts"))); err != nil {
		t.Fatal(err)
	}
	out := effectd(t, "doctor", "--data", dir).out
	for _, name := range []string{"stripe-payment", "stripe-refund", "paypal-payout", "twilio-sms", "resend-email", "github-merge",
		"x402-settle", "x402-payment", "card-payment", "refund", "email", "delete-object"} {
		if n := strings.Count(out, " "+name+" version 1 has rules from an outdated"); n != 1 {
			t.Errorf("doctor printed %d warnings about %s, want 1", n, name)
		}
	}
}

// Each bundled contract passes the chaos test, which injects a fault at every stage of an effect,
// provided that the service offers the guarantees that the contract declares. In the system test
// tier, only "card-payment" is tested.
func TestContractsSurviveChaos(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, asked := range map[string][]string{
		"card-payment":  {`{"customer":"erin","amount":7}`},
		"refund":        {`{"amount":7}`},
		"email":         {`{"to":"erin@example.com","subject":"hello","text":"there"}`},
		"x402-payment":  {`{"pay_to":"0x00000000000000000000000000000000000000aa","amount":7,"authorization":{"signature":"0x1"}}`},
		"delete-object": {`{"name":"report"}`, `{"etag":"\"1\""}`},
	} {
		if name != "card-payment" && tiertest.Pick(true, true, false) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			service := &idempotentService{responses: map[string]storedResponse{}, object: `"1"`}
			server := httptest.NewServer(service)
			defer server.Close()
			text := regexp.MustCompile(`https://[a-z]+\.example`).ReplaceAllString(contractText(t, name), server.URL)
			// Remove the reference to the original charge and the conditions on it, because the
			// temporary ledger does not contain a charge to refund.
			text = regexp.MustCompile(`(?m)^conditions:\n(  .*\n)+`).ReplaceAllString(text, "")
			text = strings.NewReplacer("required: [charge,", "required: [", "references.charge.provider_ref", `"ch_1"`).Replace(text)
			text += "hold_after: 1\n" // the faults must not hold the later trials
			dir := t.TempDir()
			for _, secret := range []string{"PAYMENTS_KEY", "MAIL_KEY", "FACILITATOR_KEY", "STORAGE_KEY"} {
				writeFileInDir(t, dir, secret, "secret")
			}
			args := []string{"chaos", "--json", "--contract", writeFileInDir(t, dir, name+".yaml", text), "--payload", asked[0], "--secrets", dir}
			if len(asked) > 1 {
				args = append(args, "--precondition", asked[1])
			}
			signed := decodeJSON[chaos.Signed](t, effectd(t, args...).want(t, 0))
			r, err := signed.Open()
			if err != nil || !r.Passed() || r.NotReached > 0 || r.Struck < 30 {
				t.Errorf("error = %v, want a passing report in which at least 30 faults struck and all were reached:\n%s", err, signed.Report)
			}
			service.checkNoRepeatedRequests(t)
		})
	}
}

// An idempotentService is a fake service that executes at most one request per idempotency key, and
// replays the stored response when the request is repeated. It rejects a request that reuses a key
// with different parameters.
type idempotentService struct {
	mu        sync.Mutex
	responses map[string]storedResponse // by idempotency key
	repeats   int                       // number of requests that reused an idempotency key
	object    string                    // ETag of the only stored object
}

type storedResponse struct {
	request []byte
	status  int
	body    map[string]any
}

func (s *idempotentService) checkNoRepeatedRequests(t *testing.T) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.repeats > 0 || len(s.responses) == 0 {
		t.Errorf("%d repeated requests for %d keys", s.repeats, len(s.responses))
	}
}

func (s *idempotentService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	status, answer := http.StatusUnauthorized, map[string]any{"error": "who are you?"}
	switch {
	case r.Header.Get("Authorization") != "Bearer secret":
	case isRead:
		status, answer = s.handleQuery(r)
	default:
		status, answer = s.executeOnce(r, body)
	}
	w.Header().Set("Content-Type", "application/json")
	if isRead {
		w.Header().Set("ETag", s.object)
	}
	w.WriteHeader(status)
	if status != http.StatusNoContent {
		_ = json.MarshalWrite(w, answer)
	}
}

// executeOnce executes a request unless its idempotency key has already been seen. A request
// without a key, such as a DELETE, is always new.
func (s *idempotentService) executeOnce(r *http.Request, body []byte) (int, map[string]any) {
	key := cmp.Or(r.Header.Get("Idempotency-Key"), fmt.Sprint("none-", len(s.responses)))
	if known, ok := s.responses[key]; ok {
		s.repeats++
		if !bytes.Equal(known.request, body) {
			return http.StatusBadRequest, map[string]any{"error": "the key came with other parameters"}
		}
		return known.status, known.body
	}
	id := fmt.Sprintf("id_%d", len(s.responses)+1)
	a := storedResponse{request: body, status: http.StatusOK, body: map[string]any{"id": id, "status": "succeeded", "amount": 7, "metadata": map[string]any{"effect": key}}}
	switch {
	case r.Method == http.MethodDelete:
		a.status = s.handleDelete(r)
	case r.URL.Path == "/settle":
		a.body = map[string]any{"success": true, "transaction": "0x" + id}
	}
	s.responses[key] = a
	return a.status, a.body
}

// handleDelete handles a request to delete the object. It behaves as if another client had
// immediately stored the same bytes again, so the object still exists afterward. If a
// reconciliation query wrongly concludes from this that the deletion did not happen, the chaos
// report counts the effect as misjudged.
func (s *idempotentService) handleDelete(r *http.Request) int {
	if r.Header.Get("If-Match") != s.object {
		return http.StatusPreconditionFailed
	}
	return http.StatusNoContent
}

// handleQuery handles a reconciliation query.
func (s *idempotentService) handleQuery(r *http.Request) (int, map[string]any) {
	key := r.URL.Query().Get("effect")
	if strings.HasPrefix(r.URL.Path, "/bucket/") {
		return http.StatusOK, map[string]any{}
	}
	data := []any{}
	if a, known := s.responses[key]; known {
		data = append(data, a.body)
	}
	return http.StatusOK, map[string]any{"data": data}
}

func TestContractsClassifyWebhooks(t *testing.T) {
	t.Parallel()
	stripe := func(kind, object, status string) string {
		return fmt.Sprintf(`{"type":%q,"data":{"object":{"id":"id_1","object":%q,"status":%q,"amount_received":500,"metadata":{"effect":"x"}}}}`, kind, object, status)
	}
	resend := func(kind string) string { return fmt.Sprintf(`{"type":%q,"data":{"email_id":"x"}}`, kind) }
	for _, c := range []struct{ contract, body, want string }{
		{"stripe-payment", stripe("payment_intent.succeeded", "payment_intent", "succeeded"), "succeeded completed"},
		{"stripe-payment", stripe("payment_intent.canceled", "payment_intent", "canceled"), "failed "},
		{"stripe-payment", stripe("payment_intent.payment_failed", "payment_intent", "requires_payment_method"), " "},
		{"stripe-payment", stripe("charge.failed", "charge", "failed"), " "},
		{"stripe-refund", stripe("refund.created", "refund", "pending"), "succeeded accepted"},
		{"stripe-refund", stripe("refund.failed", "refund", "failed"), "failed "},
		{"stripe-refund", stripe("payment_intent.canceled", "payment_intent", "canceled"), " "},
		{"resend-email", resend("email.delivered"), "succeeded completed"},
		{"resend-email", resend("email.bounced"), "failed "},
		{"resend-email", resend("email.delivery_delayed"), " "},
	} {
		contract, err := operation.Propose(c.contract, []byte(contractText(t, c.contract)))
		if err != nil {
			t.Fatal(err)
		}
		request := operation.NewWebhookRequest(nil, []byte(c.body))
		v, _ := contract.ClassifyWebhook(request, operation.Input{})
		if got := fmt.Sprint(v.Outcome, " ", v.Means); got != c.want || v.CostInvalid || v.ResultError != "" || contract.Webhook.Subject(request) != "x" {
			t.Errorf("%s concludes %+v from %s", c.contract, v, c.body)
		}
	}
}

// The text of a mail never enters the log, so it can be erased.
func TestMailContractsProtectTheText(t *testing.T) {
	t.Parallel()
	const text = "a private diagnosis"
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); !strings.Contains(string(body), text) {
			t.Errorf("request = %s, want the text", body)
		}
		http.Error(w, "cannot send "+text, http.StatusUnprocessableEntity)
	})
	dir, names := newLedgerDir(t), []string{"email", "resend-email"}
	for _, name := range names {
		writeFileInDir(t, dir, "operations/"+name+".yaml", regexp.MustCompile(`https://[a-z.]+`).ReplaceAllString(contractText(t, name), service.URL))
	}
	os.Mkdir(filepath.Join(dir, "secrets"), 0o700)
	for _, secret := range []string{"MAIL_KEY", "RESEND_KEY"} {
		writeFileInDir(t, dir, "secrets/"+secret, "key-of-the-test")
	}
	serve(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "mail", "-b", "emails=2", "--holder", "main/producer").want(t, 0)
	for _, name := range names {
		do("submit", "-t", "mail", "-o", name, "--run-id", "r", "--step", name, "--wait", "terminal", "--json",
			`{"to":"erin@example.com","subject":"Results","text":"`+text+`"}`).wantStdout(t, "no_effect", "classified")
		do("payload", "shred", "--run-id", "r", "--step", name).want(t, 0)
	}
	if log := do("export").wantStdout(t, "erin@example.com").out; strings.Contains(log, text) || strings.Contains(log, "Results") {
		t.Error("the log has the text, want only the exposed fields")
	}
}
