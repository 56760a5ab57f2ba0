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
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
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
	plain      []string                     // the value of --plain
	waiting    map[events.OperationName]int // the calls to spare
	warnings   []string                     // from replacing the file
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
		case r.Header.Get("Authorization") != "Bearer "+testToken:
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
func (p *project) apply() error {
	contracts, err := embedded.LoadContracts(p.home)
	if err == nil {
		_, err = embedded.ReadPolicyFor(contracts, p.home.PolicyFile())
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
	records, err := ReadRecords(p.home)
	p.check(err)
	plan, err := NewPlan(p.parse(), Ledger{Records: records, Operations: slices.Clone(p.registered)}, nil)
	p.check(err)
	plan.Inspect(p.t.Context(), func(string) string { return "" }, p.plain, time.Minute)
	if err = errors.Join(plan.Choose(c), plan.SpareWaitingCalls(p.home, p.waiting)); err == nil && !plan.IsEmpty() {
		if _, err = plan.Install(p.home, p.apply); err == nil {
			p.warnings, err = plan.Write(p.home, "/bin/effectd")
		}
	}
	return plan.Reports(p.home.Dir(), "")[0], err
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
	for _, m := range regexp.MustCompile(`Operation::"my-shop_(\w+)"`).FindAllStringSubmatch(p.read(p.home.PolicyFile()), -1) {
		gotReads[m[1]] = true
	}
	if a, b := strings.Join(got, " "), strings.Join(slices.Sorted(maps.Keys(gotReads)), " "); a != active || b != reads {
		p.t.Fatalf("operations = %q and reads = %q, want %q and %q; report: %+v", a, b, active, reads, r)
	}
	return r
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
	p.check(p.apply())
	if len(p.registered) != 2 || p.registered[0].Retired || p.registered[1].Retired || strings.Contains(p.read(p.home.PolicyFile()), "my-shop_") {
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

func TestEntryKeepsItsSteps(t *testing.T) {
	move := func(p *project) { p.check(os.Remove(p.copy())) }
	rename := func(p *project) { p.edit(p.file, "My Shop", "Store") }
	for name, c := range map[string]struct {
		change              func(*project)
		key                 string
		forgetsItsReadTools bool
	}{
		"moved":                 {move, "my-shop", false},
		"renamed":               {rename, "my-shop", false},
		"copied":                {func(p *project) { p.copy() }, "my-shop-2", false},
		"unwrapped":             {func(p *project) { p.unwrap() }, "my-shop", false},
		"unwrapped and edited":  {func(p *project) { p.unwrap(); p.edit(p.file, `"url"`, `"timeout": 5, "url"`) }, "my-shop", false},
		"moved and unwrapped":   {func(p *project) { move(p); p.unwrap() }, "my-shop", false},
		"copied and unwrapped":  {func(p *project) { p.copy(); p.unwrap() }, "my-shop-2", false},
		"renamed and unwrapped": {func(p *project) { rename(p); p.unwrap() }, "my-shop", false},
		"unwrapped and moved":   {func(p *project) { p.unwrap(); move(p) }, "my-shop-2", true},
		"unwrapped and renamed": {func(p *project) { p.unwrap(); rename(p) }, "store", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t)
			p.want(Choices{ReadOnly: []string{"get"}}, "get1 put1", "get")
			before := p.steps()
			c.change(p)
			for range 2 {
				r, err := p.wrap(Choices{})
				p.check(err)
				if key := p.parse().Entries[0].Command()[3]; p.steps() != before || key != c.key || (len(r.Reads) == 0) != c.forgetsItsReadTools {
					t.Fatalf("steps, key, reads = %q, %q, %q, want %q, %q, and no reads: %t", p.steps(), key, r.Reads, before, c.key, c.forgetsItsReadTools)
				}
			}
			if slices.ContainsFunc(p.registered, func(o wire.Operation) bool { return o.Retired }) {
				t.Errorf("operations = %+v, want none retired", p.registered)
			}
		})
	}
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
	second.want(Choices{}, "get2 put2", "")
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
	p.waiting = map[events.OperationName]int{"my-shop_put": 1}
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
