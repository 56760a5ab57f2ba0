package entries

import (
	"encoding/json/jsontext"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/tailscale/hujson"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/guard"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/remote"
)

func newOptions() Options {
	return Options{Program: "/opt/effectd", IsPortable: true,
		Getenv:  func(name string) string { return map[string]string{"KEY": "secret", "HOME": "/nonexistent"}[name] },
		Agree:   func(string, string) bool { return true },
		Connect: func(remote.Options) error { return nil }}
}

func fileOf(entry string) string { return `{"mcpServers": {"s": ` + entry + `}}` }

func parse(t *testing.T, text string) *clientconfig.File {
	t.Helper()
	f, err := clientconfig.Parse("/nonexistent/project/.gemini/settings.json", []byte(text))
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return f
}

func mustGuard(t *testing.T, text string, o Options) (string, []Report) {
	t.Helper()
	f := parse(t, text)
	o.Scope = f.Entries
	if err := o.Check(); err != nil {
		t.Fatal(err)
	}
	guarded, reports := Guard(f, o)
	return string(guarded), reports
}

func wantUndone(t *testing.T, guarded, want string) {
	t.Helper()
	if got, reports := Undo(parse(t, guarded), nil); string(got) != want {
		t.Errorf("Undo(%s) = %s, %v, want %s", guarded, got, reports, want)
	}
}

func minimize(text string) string {
	out, _ := hujson.Minimize([]byte(text))
	return string(out)
}

const head = `"command":"effectd","args":["guard","--name","s",`

var guardedForms = map[string]string{
	`{"command":"x"}`:                          `{` + head + `"--","x"]}`,
	`{"command":"x" /* c */ ,}`:                `{` + head + `"--","x"]}`,
	`{"command":"x","args":[]}`:                `{` + head + `"--","x"]}`,
	`{"command":"x","args":[ ]}`:               `{` + head + `"--","x"]}`,
	"{\"command\":\"x\",\"args\":[// c\n]}":    `{` + head + `"--","x"]}`,
	`{"command":"\/my apps\/x"}`:               `{` + head + `"--","\/my apps\/x"]}`,
	`{"command":"x","disabled":true}`:          `{` + head + `"--","x"],"disabled":true}`,
	`{"command":"x","args":[ "--","--allow"]}`: `{` + head + `"--","x","--","--allow"]}`,
	`{"command":"x","env":{"PATH":"/bin"}}`:    `{"command":"/opt/effectd","args":["guard","--name","s","--","x"],"env":{"PATH":"/bin"}}`,
	`{"url":"https://h.test/mcp"}`:             `{` + head + `"--undo-as","url","--url","https://h.test/mcp"]}`,
	`{"httpUrl":"https://h.test/?k=1",}`:       `{` + head + `"--undo-as","httpUrl","--url-env","EFFECTD_GUARD_URL"],"env":{"EFFECTD_GUARD_URL":"https://h.test/?k=1"}}`,

	"{\n\t\"command\": \"${X}\", // a\n\t\"args\": [ // b\n\t\t\"${input:k}\", // c\n\t],\n\t\"env\": {\"K\": \"$K\"}\n}": `{` + head + `"--","${X}","${input:k}"],"env":{"K":"$K"}}`,

	"{\n \"type\": \"http\",\n \"url\": \"https://h.test/$KEY\",\n \"headers\": {\n  \"X-Key\": \"${KEY}\" // c\n }\n}": `{"type":"stdio",` + head +
		`"--undo-as","url:http","--header-env","X-Key=EFFECTD_HEADER_X_KEY","--url-env","EFFECTD_GUARD_URL"],` +
		`"env":{"EFFECTD_GUARD_URL":"https://h.test/$KEY","EFFECTD_HEADER_X_KEY":"${KEY}"}}`,
	`{"url":"https://h.test","oauth":{"clientId":"c","callbackPort":31,"scopes":"a b"}}`: `{` + head +
		`"--undo-as","url","--oauth-client-id","c","--oauth-port","31","--oauth-scope","a,b","--url","https://h.test"],"oauth":{"clientId":"c","callbackPort":31,"scopes":"a b"}}`,
}

func TestGuardedForms(t *testing.T) {
	for entry, want := range guardedForms {
		got, reports := mustGuard(t, fileOf(entry), newOptions())
		if minimize(got) != minimize(fileOf(want)) {
			t.Errorf("Guard(%s) = %s (%s), want %s", entry, got, reports[0].Reason, want)
		}
		if strings.Contains(entry, "https:") { // clients reformat their files
			wantUndone(t, minimize(got), minimize(fileOf(entry)))
		}
	}
}

func FuzzUndoRestoresTheBytes(f *testing.F) {
	for entry, guarded := range guardedForms {
		f.Add(fileOf(entry))
		f.Add(fileOf(guarded))
		f.Add("\ufeff" + strings.ReplaceAll(`{"projects": {"/p": `+fileOf(entry)+"}}\n", "\n", "\r\n"))
	}
	f.Fuzz(func(t *testing.T, text string) {
		file, err := clientconfig.Parse("/nonexistent/mcp.json", []byte(text))
		if err != nil {
			return
		}
		o := newOptions()
		guarded, _ := mustGuard(t, text, o)
		if again, _ := mustGuard(t, guarded, o); again != guarded {
			t.Errorf("the second run gave %s, want %s", again, guarded)
		}
		o.Choices = guard.Choices{TrustHints: true, Allow: []string{"-a", "b,c"}}
		guarded, _ = mustGuard(t, guarded, o)
		if jsontext.Value(text).IsValid() && !jsontext.Value(guarded).IsValid() {
			t.Errorf("got %s, want standard JSON like the original", guarded)
		}
		if Undo(file, nil); !strings.Contains(text, "guard") {
			wantUndone(t, guarded, text)
		}
	})
}

func TestEntriesThatAreLeftAlone(t *testing.T) {
	o := newOptions()
	o.Agree = func(_, host string) bool { return host != "declined.test" }
	o.Connect = func(s remote.Options) error { return errors.New("tried with " + s.Header.Get("K")) }
	for text, want := range map[string]string{
		fileOf(`3`):                                                       "either",
		fileOf(`{"command":"x","args":null}`):                             "list of strings",
		fileOf("{\"command\":\"caf\xe9\"}"):                               "as UTF-8",
		fileOf(`{"command":"\ud800"}`):                                    "not valid Unicode",
		fileOf(`{"command":"npx -y x"}`):                                  "include arguments",
		fileOf(`{"command":"x","command":"y"}`):                           "two members",
		fileOf(`{"command":"x","sandboxEnabled":true}`):                   "sandbox",
		fileOf(`{"command":"/bin/effectd","args":["mcp","--entry","1"]}`): "effectd unwrap",
		fileOf(`{"command":"effectd","args":["mcp"]}`):                    "own server",
		fileOf(`{"type":"sse","url":"https://h.test"}`):                   "sse transport",
		fileOf(`{"url":"https://h.test","disabled":true}`):                "disabled",
		fileOf(`{"url":"https://h.test","httpUrl":"https://h.test"}`):     "httpUrl",
		fileOf(`{"url":"https://h.test","oauth":{"clientSecret":"x"}}`):   "oauth.clientSecret",
		fileOf(`{"url":"https://h.test","headers":{"K":"${input:k}"}}`):   "only the client knows",
		fileOf(`{"url":"https://h.test","headers":{"K":"$KEY"}}`):         "tried with secret",
		fileOf(`{"url":"https://declined.test"}`):                         "--only",
		`{"servers":{"` + strings.Repeat("n", 65) + `":{"command":"x"}}}`: "64 bytes",
	} {
		if got, r := mustGuard(t, text, o); got != text || r[0].Guarded || !strings.Contains(r[0].Reason, want) {
			t.Errorf("Guard(%s) = %s, %+v, want no change and a reason with %q", text, got, r[0], want)
		}
	}
}

func TestChoicesAccumulate(t *testing.T) {
	const original = `{"servers": {"io.github/a": {"command": "x"}, "-b": {"command": "y"}, "left": {"command": "z"}}}`
	o := newOptions()
	o.Only, o.Choices = []string{"io.github/a", "-b"}, guard.Choices{TrustHints: true, Allow: []string{"add_*", "*b/put"}}
	text, _ := mustGuard(t, original, o)
	o = newOptions()
	o.Allow, o.Forget, o.DistrustHints = []string{"io.github/a/send"}, []string{"-b/add_*"}, true
	text, got := mustGuard(t, text, o)
	want := []Report{{Name: "io.github/a", Guarded: true, Changed: true, Allow: []string{"add_*", "send"}},
		{Name: "-b", Guarded: true, Changed: true, Allow: []string{"put"}}, {Name: "left", Reason: got[2].Reason}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("reports = %+v, want %+v", got, want)
	}
	wantUndone(t, text, original)
	for choice, want := range map[string]string{"typo/put": "the servers", "get": "no earlier choice", "add_user": "would still cover"} {
		o.Forget, o.Scope = []string{choice}, parse(t, text).Entries
		if err := o.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--forget %s: error = %v, want %q", choice, err, want)
		}
	}
}

func TestForgetReplacesAnyMisspelledAsk(t *testing.T) {
	for _, wrong := range []string{"pya", "pya_*", "*/pya", "shop/pya", "shpo/pay"} {
		text := `{"servers": {"shop": {"command": "effectd", "args": ["guard", "--name", "shop", "--allow", "*", "--ask", "` + wrong + `", "--", "x"]}}}`
		o := newOptions()
		o.Forget, o.Ask = []string{wrong}, []string{"pay"}
		if _, got := mustGuard(t, text, o); !reflect.DeepEqual(got[0].Ask, o.Ask) || len(got[0].Allow) != 1 {
			t.Errorf("--forget %s: report = %+v, want --ask pay and --allow '*'", wrong, got[0])
		}
	}
}

func TestUndoMakesNoHeaderOfAnAddedVariable(t *testing.T) {
	text, _ := mustGuard(t, fileOf(`{"url":"https://h.test","headers":{"K":"v"}}`), newOptions())
	text = strings.Replace(text, `"env":{`, `"env":{"HTTPS_PROXY":"secret",`, 1)
	wantUndone(t, text, text)
}

func TestRejectedServerIsNotContacted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "settings.json")
	os.WriteFile(path, []byte(`{"mcp":{"excluded":["s"]},"mcpServers":{"s":{"url":"https://h.test"}}}`), 0o600)
	f, _ := clientconfig.Read(path)
	o := newOptions()
	o.Only, o.Connect = []string{"s"}, func(remote.Options) error { return errors.New("contacted") }
	if _, r := Guard(f, o); !strings.Contains(r[0].Reason, "excluded") {
		t.Errorf("reason = %q, want the exclusion", r[0].Reason)
	}
}

func TestWarnings(t *testing.T) {
	for member, want := range map[string]string{`"timeout":30000`: "--hold", `"env":{"HOME":"/x"}`: "--data", `"timeout":600000`: "",
		`"timeout":60000`: "to 300000,", `"tool_timeout_sec":60`: "to 300,"} {
		_, r := mustGuard(t, fileOf(`{"command":"x",`+member+`}`), newOptions())
		if got := strings.Join(r[0].Warnings, ""); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("warnings for %s = %q, want %q", member, got, want)
		}
	}
}

func TestAllowingOneToolGuardsNoNamesake(t *testing.T) {
	const others = `"/q":{"mcpServers":{"s":{"command":"x"},"t":{"command":"x"}}}`
	o := newOptions()
	o.Allow = []string{"s/put"}
	got, _ := mustGuard(t, `{"projects":{"/p":`+fileOf(`{`+head+`"--ask","put","--","x"]}`)+`,`+others+`}}`, o)
	want := `{"projects":{"/p":` + fileOf(`{`+head+`"--allow","put","--","x"]}`) + `,` + others + `}}`
	if minimize(got) != minimize(want) {
		t.Errorf("Guard = %s, want %s", got, want)
	}
}
