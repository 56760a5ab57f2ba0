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
}

func tool(name, description string, isReadOnly bool) string {
	return fmt.Sprintf(`{"name":%q,"description":%q,"inputSchema":{"type":"object"},"annotations":{"readOnlyHint":%t}}`, name, description, isReadOnly)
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
	var err error
	p.home, err = home.Init(t.TempDir(), home.InitOptions{Policy: policy.Default, Now: time.Now()}, func(*home.Home) error { return nil })
	p.check(err)
	return p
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
	f, err := clientconfig.Read(p.file)
	p.check(err)
	records, err := Records(p.home)
	p.check(err)
	plan, err := NewPlan(f, Ledger{Records: records, Operations: slices.Clone(p.registered)}, nil)
	p.check(err)
	plan.Inspect(p.t.Context(), func(string) string { return "" }, nil, time.Minute)
	if err = plan.Choose(c); err == nil && !plan.IsEmpty() {
		if _, err = plan.Install(p.home, p.apply); err == nil {
			err = f.Write(plan.Configuration(p.home, "/bin/effectd"))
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

	f, err := clientconfig.Read(p.file)
	records, recordsErr := Records(p.home)
	p.check(errors.Join(err, recordsErr))
	if text, _, _ := Restore(f, records); string(text) != original || p.read(records[0].OriginalFile(p.home)) != original {
		t.Errorf("restored text = %s, want %s, also in the copy", text, original)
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
