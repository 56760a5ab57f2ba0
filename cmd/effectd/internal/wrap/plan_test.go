package wrap

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const testToken = "token-0f-the-shop"

// A project has a configuration with one remote server, and a ledger without a node.
type project struct {
	t          *testing.T
	home       *home.Home
	file       string
	tools      atomic.Value // the server's tools, as JSON
	registered []wire.Operation
	applyErr   error
	isDryRun   bool     // --write is not given
	plain      []string // the value of --plain
	accepted   []string // the value of --new-operations
	env        map[string]string
	sameAs     []string // the value of --same-as
	only       []string // the value of --only
	users      []events.User
	calls      Calls
	abandoned  []wire.Effect // the calls that the last run would cancel
	warnings   []string      // from replacing the file
}

func tool(name, description string, isReadOnly bool) string {
	return fmt.Sprintf(`{"name":%q,"description":%q,"inputSchema":{"type":"object","properties":{}},"annotations":{"readOnlyHint":%t}}`, name, description, isReadOnly)
}

func (p *project) setTools(tools ...string) { p.tools.Store(strings.Join(tools, ",")) }

func (p *project) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func newProject(t *testing.T) *project {
	p := &project{t: t, file: filepath.Join(t.TempDir(), "shop", ".mcp.json")}
	p.setTools(tool("get", "Reads.", true), tool("put", "Writes.", false))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch id := regexp.MustCompile(`"id":\d+`).Find(body); {
		case !strings.HasPrefix(r.Header.Get("Authorization"), "Bearer "+testToken):
			w.WriteHeader(http.StatusUnauthorized)
		case id == nil:
			w.WriteHeader(http.StatusAccepted)
		default:
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"jsonrpc":"2.0",%s,"result":{"protocolVersion":"2025-06-18","tools":[%s]}}`, id, p.tools.Load())
		}
	}))
	t.Cleanup(server.Close)
	p.check(os.Mkdir(filepath.Dir(p.file), 0o700))
	p.check(os.WriteFile(p.file, fmt.Appendf(nil, `{"mcpServers": {"My Shop": {"url": %q, "headers": {"Authorization": "Bearer %s"}}}}`, server.URL, testToken), 0o600))
	p.createLedger(t.TempDir())
	return p
}

func (p *project) createLedger(dir string) {
	var err error
	p.home, err = home.Init(dir, home.InitOptions{Policy: policy.Default, Now: time.Now()}, func(*home.Home) error { return nil })
	p.check(err)
}

// apply validates and registers the files, as a node would.
func (p *project) apply([]events.OperationName) error {
	contracts, err := rulesync.LoadContracts(p.home, rulesync.NothingRegistered)
	if err == nil {
		_, err = rulesync.ReadPolicy(contracts, p.home.PolicyFile())
	}
	retired, retiredErr := p.home.Retired()
	if err := errors.Join(err, retiredErr, p.applyErr); err != nil {
		return err
	}
	for _, c := range contracts {
		i := slices.IndexFunc(p.registered, func(o wire.Operation) bool { return o.Name == c.Name && o.Version == c.Version })
		if i < 0 {
			p.registered = append(p.registered, wire.Operation{Name: c.Name, Version: c.Version, Digest: c.Digest})
		} else if p.registered[i].Digest != c.Digest {
			return fmt.Errorf("%s has changed without a new version", c.Name)
		}
	}
	for i, o := range p.registered {
		p.registered[i].Retired = slices.Contains(retired, home.Retired{Operation: o.Name, Version: o.Version})
	}
	return nil
}

func (p *project) wrap(c Choices) (Report, error) {
	all, err := p.wrapAll(c)
	return all[0], err
}

func (p *project) wrapAll(c Choices) ([]Report, error) {
	records, err := ReadRecords(p.home)
	p.check(err)
	getenv := func(name string) string { return p.env[name] }
	plan, err := NewPlan(p.parse(), Ledger{Records: records, Operations: slices.Clone(p.registered), Calls: p.calls, Users: p.users},
		Selection{Only: p.only, NewOperations: p.accepted, SameAs: p.sameAs}, getenv)
	p.check(err)
	plan.Inspect(p.t.Context(), getenv, p.plain, time.Minute)
	p.check(plan.CheckCarryOver(p.home))
	if err = plan.Choose(c); err == nil && p.isDryRun {
		err = plan.SpareWaitingCalls(p.home)
	}
	p.abandoned = plan.AbandonedCalls()
	if err == nil && !plan.IsEmpty() {
		if _, err = plan.Install(p.home, p.apply); err == nil && !p.isDryRun {
			p.warnings, err = plan.Write(p.home, "/bin/effectd")
		}
	}
	return plan.Reports(p.home.Dir(), ""), err
}

// want wraps the file, and checks the active operations and those that the policy treats as reads.
func (p *project) want(c Choices, active, reads string) Report {
	p.t.Helper()
	r, err := p.wrap(c)
	p.check(err)
	var got []string
	for _, o := range p.registered {
		if !o.Retired {
			got = append(got, fmt.Sprint(strings.TrimPrefix(string(o.Name), "my-shop_"), o.Version))
		}
	}
	slices.Sort(got)
	gotReads := map[string]bool{}
	for _, m := range regexp.MustCompile(`Operation::"my-shop_(\w+)"`).FindAllStringSubmatch(p.readPermits(), -1) {
		gotReads[m[1]] = true
	}
	if a, b := strings.Join(got, " "), strings.Join(slices.Sorted(maps.Keys(gotReads)), " "); a != active || b != reads {
		p.t.Fatalf("operations = %q and reads = %q, want %q and %q; report: %+v", a, b, active, reads, r)
	}
	return r
}

// readPermits returns the policies that allow reads.
func (p *project) readPermits() string {
	return strings.Join(regexp.MustCompile(`-reads"\)[^;]*`).FindAllString(p.read(p.home.PolicyFile()), -1), "")
}

func (p *project) parse() *clientconfig.File {
	f, err := clientconfig.Read(p.file)
	p.check(err)
	return f
}

func (p *project) unwrap() Unwrapped {
	u, err := Unwrap(p.home, p.parse())
	p.check(err)
	return u
}

func (p *project) read(path string) string {
	text, err := os.ReadFile(path)
	p.check(err)
	return string(text)
}

func (p *project) edit(path, old, text string) string {
	text = strings.Replace(p.read(path), old, text, 1)
	p.check(os.WriteFile(path, []byte(text), 0o600))
	return text
}

func TestWrappingAgainImportsChanges(t *testing.T) {
	p := newProject(t)
	original := p.read(p.file)
	p.want(Choices{}, "get1 put1", "")
	wrapped := p.read(p.file)
	p.want(Choices{TrustHints: true}, "get2 put1", "get")
	if r := p.want(Choices{}, "get2 put1", "get"); r.Changed != 0 || p.read(p.file) != wrapped {
		t.Errorf("a repeat changed %d operations, and gave %s; want no change", r.Changed, p.read(p.file))
	}
	// A hint is trusted only for the tools that had it, and only while they have it.
	p.setTools(tool("get", "Reads.", false), tool("new", "Reads.", true))
	p.want(Choices{}, "get3 new1", "")
	p.setTools(tool("put", "Writes.", false), tool("more", "Reads.", true))
	p.want(Choices{Ask: func(_ string, tools []string) bool { return slices.Equal(tools, []string{"more"}) }}, "more1 put2", "more")
	p.want(Choices{ReadOnly: []string{"My Shop/put"}}, "more2 put3", "put")

	if p.unwrap(); p.read(p.file) != original || p.read(p.home.SecretsDir()+"/wrap-agent-shop.original") != original {
		t.Errorf("restored text = %s, want %s, also in the copy", p.read(p.file), original)
	}
	if !strings.HasPrefix(p.read(p.home.PolicyFile()), policy.Default) {
		t.Error("the existing policies were changed")
	}
}

func TestEditsAreNotOverwritten(t *testing.T) {
	p := newProject(t)
	p.want(Choices{TrustHints: true}, "get1 put1", "get")
	path := operationFile(p.home, "my-shop_put")
	edited := p.edit(path, "version: 1\n", "version: 2\nconcurrency: 1\n")
	policies := p.edit(p.home.PolicyFile(), "a person reviews every write", "ask Anna")
	p.want(Choices{}, "get1 put1 put2", "get")
	p.setTools(tool("get", "Reads.", true), tool("put", "Writes more.", false))
	r := p.want(Choices{}, "get1 put1 put2", "get")
	if len(r.Warnings) != 1 || !strings.Contains(p.read(path+".new"), "version: 3") {
		t.Errorf("warnings = %q, want one about the .new file with version 3", r.Warnings)
	}
	if _, err := p.wrap(Choices{ReadOnly: []string{}}); err == nil {
		t.Error("a read became a write, although the edited policy allows it without approval")
	}
	if p.read(path) != edited || p.read(p.home.PolicyFile()) != policies {
		t.Error("an edited file was overwritten")
	}
}

func TestRefusedFilesAreTakenBack(t *testing.T) {
	p := newProject(t)
	p.want(Choices{}, "get1 put1", "")
	p.setTools(tool("get", "Reads.", true), tool("new", "Writes.", false))
	p.applyErr = errors.New("refused")
	if _, err := p.wrap(Choices{TrustHints: true}); !errors.Is(err, p.applyErr) {
		t.Fatalf("error = %v, want %v", err, p.applyErr)
	}
	p.applyErr = nil
	p.check(p.apply(nil))
	if len(p.registered) != 2 || p.registered[0].Retired || p.registered[1].Retired || strings.Contains(p.readPermits(), "my-shop_") {
		t.Errorf("registered = %+v, want the two first versions, and no reads in the policy", p.registered)
	}
}

func TestServerThatShowsItsSecretIsLeft(t *testing.T) {
	p := newProject(t)
	p.setTools(tool("get", "Reads as "+testToken, true))
	if r := p.want(Choices{}, "", ""); r.Wrapped || !strings.Contains(r.Reason, "Authorization is a secret") || strings.Contains(r.Reason, testToken) {
		t.Errorf("report = %+v, want the server left, with the header's name but not its value", r)
	}
}

func TestSecretsNeverReachAnOperationFile(t *testing.T) {
	for _, c := range []struct {
		header, description string
		isLeft              bool
	}{
		{"swordfish", "Logs in with swordfish.", true},
		{"swordfish", "Logs in with\nswordfish", true},
		{"sword", "Sells swordfish.", false},
		{`Hun"t\er's`, `Logs in with Hun"t\er's.`, true},
	} {
		p := newProject(t)
		p.edit(p.file, `"headers": {`, fmt.Sprintf(`"headers": {"X-Password": %q, `, c.header))
		p.setTools(tool("get", c.description, true))
		r, err := p.wrap(Choices{})
		if p.check(err); strings.Contains(r.Reason, "X-Password is a secret") != c.isLeft || r.Wrapped == c.isLeft {
			t.Errorf("%q: report = %+v, want the server left: %t", c.description, r, c.isLeft)
		}
	}
}

func TestLocalServerIsLeftBeforeItsSecretIsExposedOrChanged(t *testing.T) {
	for settings, want := range map[string]string{
		`"args": ["swordfish"], "env": {"DB_PASSWORD": "swordfish"}`:          "also appears in its arguments",
		`"args": ["abc"], "env": {"DB_PASSWORD": "abc"}`:                      "also appears in its arguments",
		`"args": ["--as=swordfish"], "env": {"DB_PASSWORD": "swordfish"}`:     "also appears in its other settings",
		`"env": {"KEY": "-----BEGIN-----\nabc\n-----END-----\n"}`:             "line break",
		`"args": ["swordfish"], "env": {"DB": "postgres://u:swordfish@h/d"}`:  "also appears in its arguments",
		`"args": ["--as=Hunter2"], "env": {"DB": "postgres://u:Hunter2@h/d"}`: "DB.secret1 is a secret, but also appears in its other settings",
		`"env": {"KEY": "hunter2\u00a0"}`:                                     "invisible character",
	} {
		p := newProject(t)
		p.check(os.WriteFile(p.file, []byte(`{"mcpServers": {"s": {"command": "/bin/sh", `+settings+`}}}`), 0o600))
		if r := p.want(Choices{}, "", ""); !strings.Contains(r.Reason, want) {
			t.Errorf("%s: reason = %q, want it to contain %q", settings, r.Reason, want)
		}
	}
}

func TestCredentialOfAnotherServerIsFound(t *testing.T) {
	p := newProject(t)
	url := p.parse().Entries[0].Address()[0]
	p.edit(p.file, `}}}}`, fmt.Sprintf(`, "X-Password": "Hunter2"}}, "other": {"url": "%s/Hunter2", "headers": {"Authorization": "Bearer %s"}}}}`, url, testToken))
	all, err := p.wrapAll(Choices{})
	if p.check(err); !all[0].Wrapped || !strings.Contains(all[1].Reason, "My Shop/X-Password is a secret") {
		t.Errorf("reports = %+v, want only the second server left", all)
	}
}

func TestEachCookieIsASecret(t *testing.T) {
	p := newProject(t)
	p.edit(p.file, `"headers": {`, `"headers": {"Cookie": "sid=Hunter2==; a=b", `)
	p.want(Choices{}, "get1 put1", "")
	const want = "sid=${secret.WRAP_MY_SHOP__COOKIE_SID}; a=${secret.WRAP_MY_SHOP__COOKIE_A}"
	if text := p.read(operationFile(p.home, "my-shop_get")); !strings.Contains(text, want) || p.read(p.home.SecretsDir()+"/WRAP_MY_SHOP__COOKIE_SID") != "Hunter2==\n" {
		t.Errorf("the operation file = %s, want it to contain %s, and a secret with only the cookie's value", text, want)
	}
}

func TestOtherProducersCannotCallWrappedTools(t *testing.T) {
	p := newProject(t)
	p.edit(p.home.PolicyFile(), "\n@id(", "\npermit (principal, action, resource);\n@id(")
	p.want(Choices{TrustHints: true}, "get1 put1", "get")
	contracts, err := rulesync.LoadContracts(p.home, rulesync.NothingRegistered)
	p.check(err)
	rules, err := rulesync.ReadPolicy(contracts, p.home.PolicyFile())
	p.check(err)
	for request, want := range map[string]bool{
		"agent-shop commit my-shop_get": true, "agent-shop commit my-shop_put": false, "agent-shop request_approval my-shop_put": true,
		"producer commit my-shop_get": false, "producer commit my-shop_put": false, "producer request_approval my-shop_put": false,
		"producer commit other": true,
	} {
		words := strings.Fields(request)
		got := rules.Decide(policy.Request{Tenant: home.DefaultTenant, Principal: events.Principal(words[0]), Role: events.RoleProducer,
			Action: words[1], Operation: events.OperationName(words[2])})
		if got.Allow != want {
			t.Errorf("%s: decision = %+v, want allowed: %t", request, got, want)
		}
	}
}

func TestDraftsAreNotApplied(t *testing.T) {
	p := newProject(t)
	p.want(Choices{}, "get1 put1", "")
	p.check(CheckApplied(p.home, p.registered))
	path := operationFile(p.home, "my-shop_put")
	for _, edit := range [][2]string{{"name: my-shop_put", "name: draft"}, {"version: 1", "version: 2"}, {"timeout: 5m", "timeout: 4m"}} {
		if p.edit(path, edit[0], edit[1]); CheckApplied(p.home, p.registered) == nil {
			t.Errorf("a file with %q counts as applied, want an error", edit[1])
		}
		p.edit(path, edit[1], edit[0])
	}
}

func TestProjectsWithTheSameNamesStayApart(t *testing.T) {
	first, second := newProject(t), newProject(t)
	first.want(Choices{TrustHints: true}, "get1 put1", "get")
	second.home, second.registered = first.home, first.registered
	second.want(Choices{}, "get1 my-shop-2_get1 my-shop-2_put1 put1", "get")
	if text := second.read(second.file); !strings.Contains(text, "wrap-agent-shop-2.token") {
		t.Errorf("configuration = %s, want the token of a second user", text)
	}
}

// steps returns the flags that determine whether the ledger recognizes the entry's steps.
func (p *project) steps() string {
	words := p.parse().Entries[0].Command()
	return words[slices.Index(words, "--run-id")+1] + " " + words[len(words)-1]
}

// copy continues with a copy of the file in another folder, and returns the old path.
func (p *project) copy() (old string) {
	text := p.read(p.file)
	old, p.file = p.file, filepath.Join(p.t.TempDir(), ".mcp.json")
	p.check(os.WriteFile(p.file, []byte(text), 0o600))
	return old
}

func TestUnwrapNeverRestoresAnotherProject(t *testing.T) {
	first, second := newProject(t), newProject(t)
	original := first.read(first.file)
	first.want(Choices{}, "get1 put1", "")
	wrapped := first.read(first.file)

	// Another project takes the place of the first, which has moved.
	second.home, second.registered = first.home, first.registered
	place := first.copy()
	first.check(os.WriteFile(place, []byte(second.read(second.file)), 0o600))
	place, second.file = second.file, place
	second.want(Choices{}, "get1 my-shop-2_get1 my-shop-2_put1 put1", "")
	if first.unwrap(); first.read(first.file) != original {
		t.Errorf("the unwrapped file = %s, want %s", first.read(first.file), original)
	}

	// A new ledger in the same directory gives the same names to another project.
	first.check(errors.Join(os.RemoveAll(first.home.Dir()), os.WriteFile(first.file, []byte(wrapped), 0o600)))
	second.createLedger(first.home.Dir())
	second.file, second.registered = place, nil
	second.want(Choices{}, "get1 put1", "")
	if u := first.unwrap(); first.steps() != second.steps() || len(u.Foreign) != 1 || first.read(first.file) != wrapped {
		t.Errorf("unwrap = %+v, and gave %s; want the entry left, although its names are in use", u, first.read(first.file))
	}
}

func TestEditsOfWrappedEntryAreNotLost(t *testing.T) {
	for name, rewrite := range map[string]func(*project) []string{
		"unwrap": func(p *project) []string { return p.unwrap().Warnings },
		"wrap":   func(p *project) []string { p.want(Choices{}, "get1 put1", ""); p.unwrap(); return p.warnings },
	} {
		p := newProject(t)
		original := p.read(p.file)
		p.want(Choices{}, "get1 put1", "")
		edited := p.edit(p.file, `"]}`, `", "-v"], "timeout": 5, "env": {"KEY": "renewed"} /* note */}`)
		warnings := strings.Join(rewrite(p), "")
		if want := strings.Replace(original, "}}}}", `}, "timeout": 5}}}`, 1); p.read(p.file) != want {
			t.Errorf("%s: the file = %s, want %s", name, p.read(p.file), want)
		}
		if lost, path, _ := strings.Cut(warnings, " is in "); !strings.Contains(lost, "My Shop/env, My Shop/comments, My Shop/args") || p.read(path) != edited {
			t.Errorf("%s: warnings = %q, want the other edits, and the path of a copy that has them", name, warnings)
		}
	}
}

func TestWaitingCallsAreSpared(t *testing.T) {
	p := newProject(t)
	p.want(Choices{}, "get1 put1", "")
	p.addCall("my-shop_put", wire.StatePrepared)
	p.isDryRun = true
	p.want(Choices{TrustHints: true}, "get2 put1", "get")
	for _, tools := range [][]string{{tool("get", "Reads.", true)}, {tool("get", "Reads more.", true), tool("put", "Writes more.", false)}} {
		p.setTools(tools...)
		if r := p.want(Choices{}, "get2 put1", "get"); !r.Wrapped || !strings.Contains(r.Reason, "would cancel") {
			t.Errorf("report = %+v, want the server left because of the waiting call", r)
		}
	}
}

func TestPlainURLDoesNotCoverAnotherURL(t *testing.T) {
	p := newProject(t)
	p.edit(p.file, `", "headers"`, `/?key=name", "headers"`)
	p.plain = []string{"url"}
	p.want(Choices{}, "get1 put1", "")
	p.plain = nil
	if r := p.want(Choices{}, "get1 put1", ""); r.Reason != "" {
		t.Errorf("the same URL was refused: %s", r.Reason)
	}
	p.unwrap()
	p.edit(p.file, "key=name", "key=hunter2")
	if r := p.want(Choices{}, "get1 put1", ""); !strings.Contains(r.Reason, "credential") {
		t.Errorf("report = %+v, want the server left because of its new URL", r)
	}
}

func TestShortSecretIsReported(t *testing.T) {
	p := newProject(t)
	p.edit(p.file, `"headers": {`, `"headers": {"X-Team": "blue", "X-Rows": "1000", `)
	if r := p.want(Choices{}, "get1 put1", ""); len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "--plain X-Team") {
		t.Errorf("warnings = %q, want one about X-Team", r.Warnings)
	}
}

func TestVariableThatEntersTheLogIsReported(t *testing.T) {
	p := newProject(t)
	p.env = map[string]string{"FOO": "hunter"}
	p.edit(p.file, `", "headers"`, `/${FOO}", "headers"`)
	if r := p.want(Choices{}, "get1 put1", ""); len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "value of FOO") {
		t.Errorf("warnings = %q, want one about FOO", r.Warnings)
	}
}

func TestServerThatNeedsSignInIsNotCalledUnreachable(t *testing.T) {
	p := newProject(t)
	p.edit(p.file, "Authorization", "X-Other")
	r, err := p.wrap(Choices{})
	p.check(err)
	if strings.Contains(r.Reason, "cannot reach") || !strings.Contains(r.Reason, "OAuth") || !strings.Contains(r.Reason, "effectd guard") {
		t.Errorf("reason = %q, want OAuth as a cause, and guard as the remedy", r.Reason)
	}
}
