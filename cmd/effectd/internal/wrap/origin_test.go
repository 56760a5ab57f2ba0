package wrap

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// act performs one action of a history on the project's file.
func (p *project) act(action, original string) {
	switch action {
	case "wrap", "print":
		p.isDryRun = action == "print"
		_, err := p.wrap(Choices{})
		p.check(err)
		p.isDryRun = false
	case "unwrap":
		p.unwrap()
	case "copy":
		p.copy()
	case "fork": // wraps a copy, and goes on with the first file
		first := p.copy()
		p.act("wrap", original)
		p.file = first
	case "move":
		p.check(os.Remove(p.copy()))
	case "replace": // the wrapped file has gone elsewhere, and its original is in its place
		p.check(os.WriteFile(p.file, []byte(original), 0o600))
	case "rename":
		p.edit(p.file, "My Shop", "Store")
	case "reformat":
		p.edit(p.file, `"url":`, "\"timeout\": 5,\n\t\"url\"  :")
	case "rekey":
		p.edit(p.file, testToken, testToken+"-2")
	case "readdress":
		p.edit(p.file, `${PART}`, `other`)
	case "setkey":
		p.env["KEY"] = "-2"
	case "set":
		p.env["PART"] = "other"
	default:
		p.t.Fatalf("unknown action %q", action)
	}
}

func newHistory(t *testing.T) (p *project, original string) {
	p = newProject(t)
	p.env = map[string]string{"PART": "mcp"}
	p.edit(p.file, `", "headers"`, `/${PART}", "headers"`)
	original = p.edit(p.file, testToken, testToken+"${KEY:-}")
	p.want(Choices{ReadOnly: []string{"get"}}, "get1 put1", "get")
	return p, original
}

func TestHistoriesOfAnEntry(t *testing.T) {
	const everything, copied = "operations steps reads", "steps reads"
	for history, want := range map[string]string{
		"move":                         everything,
		"rename":                       everything,
		"unwrap":                       everything,
		"replace":                      everything,
		"unwrap rename reformat":       everything,
		"move unwrap":                  everything,
		"rename unwrap":                everything,
		"copy":                         copied,
		"copy print":                   copied,
		"copy unwrap":                  copied,
		"unwrap move":                  "steps",
		"unwrap move print":            "steps",
		"move unwrap move":             "steps",
		"fork rename wrap unwrap move": "steps",
		"unwrap rekey":                 "steps",
		"unwrap readdress":             "steps",
		"replace readdress":            "steps",
		"replace rekey":                "steps",
		"set":                          "steps",
		"set print":                    "steps",
		"unwrap copy":                  "",
		"unwrap rekey rename":          "",
		"unwrap rekey move":            "",
	} {
		t.Run(history, func(t *testing.T) {
			t.Parallel()
			p, original := newHistory(t)
			steps := p.steps()
			for action := range strings.FieldsSeq(history) {
				p.act(action, original)
			}
			registered := len(p.registered)
			r, err := p.wrap(Choices{})
			p.check(err)
			var kept []string
			for _, part := range []struct {
				name   string
				isKept bool
			}{{"operations", p.parse().Entries[0].Command()[3] == "my-shop"}, {"steps", p.steps() == steps}, {"reads", len(r.Reads) > 0}} {
				if part.isKept {
					kept = append(kept, part.name)
				}
			}
			if got := strings.Join(kept, " "); got != want || r.Reason != "" {
				t.Fatalf("the entry keeps %q, want %q; report: %+v", got, want, r)
			}
			told := strings.Join(r.Warnings, "\n")
			switch {
			case strings.HasSuffix(history, "print"):
				if len(p.registered) != registered {
					t.Errorf("%d operations, want the %d from the run without --write", len(p.registered), registered)
				}
			case strings.Contains(told, "new operations") == (want == everything), strings.Contains(told, "does not share") != (want == ""),
				strings.Contains(told, "no earlier --read-only") == strings.Contains(want, "reads"):
				t.Errorf("warnings = %q, want them to name what the entry loses, given that it keeps %q", told, want)
			}
			if secret := p.read(p.home.SecretsDir() + "/WRAP_MY_SHOP__AUTHORIZATION"); want != everything && secret != testToken+"\n" {
				t.Errorf("the first server's secret = %q, want its own", secret)
			}
			wrapped := p.read(p.file)
			if r, err = p.wrap(Choices{}); err != nil || r.Changed != 0 || len(r.Warnings) != 0 || p.read(p.file) != wrapped {
				t.Errorf("a repeat = %+v, %v; want no change", r, err)
			}
		})
	}
}

func TestSwappedNamesDoNotSwapServers(t *testing.T) {
	for difference, edit := range map[string][2]string{"URL": {`", "headers"`, `/test", "headers"`}, "key": {testToken, testToken + "-2"}} {
		p := newProject(t)
		entry := regexp.MustCompile(`\{"url.*?\}\}`).FindString(p.read(p.file))
		write := func(first, second string) {
			text := `{"mcpServers": {"` + first + `": ` + entry + `, "` + second + `": ` + strings.Replace(entry, edit[0], edit[1], 1) + `}}`
			p.check(os.WriteFile(p.file, []byte(text), 0o600))
		}
		write("prod", "test")
		_, err := p.wrapAll(Choices{ReadOnly: []string{"test/put"}})
		p.check(err)
		before := p.parse().Entries[0].Command()
		p.unwrap()
		write("test", "prod")
		all, err := p.wrapAll(Choices{})
		if p.check(err); len(all[0].Reads) != 0 || len(all[1].Reads) != 1 || !slices.Equal(p.parse().Entries[0].Command(), before) {
			t.Errorf("another %s: reports = %+v, want each server to keep its entry and its reads", difference, all)
		}
	}
}

func TestOwnersChangesAreNotLostSilently(t *testing.T) {
	addPolicy := func(scope string) func(*project) {
		return func(p *project) { p.edit(p.home.PolicyFile(), "\n@id(", "\nforbid ("+scope+");\n@id(") }
	}
	for _, c := range []struct {
		history, want string
		change        func(*project)
	}{
		{"copy", "my-shop_put.yaml", func(p *project) {
			p.edit(operationFile(p.home, "my-shop_put"), "version: 1\n", "version: 2\nconcurrency: 1\n")
		}},
		{"unwrap move", `"my-shop_put"`, addPolicy(`principal, action, resource == Operation::"my-shop_put"`)},
		{"unwrap readdress", `"my-shop_put"`, addPolicy(`principal, action, resource == Operation::"my-shop_put"`)},
		{"unwrap copy", `"main/agent-shop"`, addPolicy(`principal == Principal::"main/agent-shop", action, resource`)},
	} {
		t.Run(c.history, func(t *testing.T) {
			t.Parallel()
			p, original := newHistory(t)
			c.change(p)
			p.check(p.apply(nil))
			for action := range strings.FieldsSeq(c.history) {
				p.act(action, original)
			}
			before := p.read(p.file)
			if r, err := p.wrap(Choices{}); err != nil || !strings.Contains(r.Reason, c.want) || p.read(p.file) != before {
				t.Fatalf("report = %+v, %v; want the server left because of %s", r, err, c.want)
			}
			p.accepted = []string{"My Shop"}
			if r, err := p.wrap(Choices{}); err != nil || r.Reason != "" || !strings.Contains(strings.Join(r.Warnings, ""), c.want) {
				t.Errorf("with --new-operations: report = %+v, %v; want a warning about %s", r, err, c.want)
			}
		})
	}
}
