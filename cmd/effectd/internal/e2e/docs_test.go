package e2e

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
	"github.com/effectd/effectd/events/schema"
	"github.com/effectd/effectd/events/wire"
)

// Every path that the architecture page names exists, and every package has a doc comment, which
// the page relies on instead of listing the packages.
func TestArchitecturePageMatchesSourceTree(t *testing.T) {
	t.Parallel()
	cited := regexp.MustCompile("`([a-z0-9_/]+(?:\\.go|/))`").FindAllStringSubmatch(readDocPage(t, "architecture.md"), -1)
	if len(cited) == 0 {
		t.Error("architecture.md names no paths, want some")
	}
	for _, m := range cited {
		if strings.Contains(m[1], "/") && !exists(filepath.Join(repoDir, m[1])) {
			t.Errorf("architecture.md names %s, want a path that exists", m[1])
		}
	}
	docComment := regexp.MustCompile(`(?m)^//\s.*\npackage \w+$`)
	isDocumented := map[string]bool{}
	for path, text := range readGoFiles(t) {
		dir := filepath.Dir(path)
		isDocumented[dir] = isDocumented[dir] || docComment.MatchString(text)
	}
	for dir, ok := range isDocumented {
		if !ok {
			t.Errorf("package %s has no doc comment, want one that states its job", dir)
		}
	}
}

// Every citation of the form "specification section n" in the code, and "section n" in the
// specification itself, refers to a section that exists.
func TestCitedSpecSectionsExist(t *testing.T) {
	t.Parallel()
	sections := map[string]bool{}
	for _, part := range []string{"model", "processing", "rules", "storage"} {
		for _, m := range regexp.MustCompile(`(?m)^## ([0-9]+) `).FindAllStringSubmatch(readDocPage(t, "specification/"+part+".md"), -1) {
			sections[m[1]] = true
		}
	}
	cited := 0
	for path, text := range readGoFiles(t) {
		unwrapped := regexp.MustCompile(`\n\s*// `).ReplaceAllString(text, " ")
		for _, m := range regexp.MustCompile(`specification sections? ([0-9]+(?:, [0-9]+)*)`).FindAllStringSubmatch(unwrapped, -1) {
			for section := range strings.SplitSeq(m[1], ", ") {
				cited++
				if !sections[section] {
					t.Errorf("%s cites section %s of the specification, which does not exist", path, section)
				}
			}
		}
	}
	for _, part := range []string{"model", "processing", "rules", "storage", "earlier-formats"} {
		for _, m := range regexp.MustCompile(`\bsection\s+([0-9]+)`).FindAllStringSubmatch(readDocPage(t, "specification/"+part+".md"), -1) {
			if !sections[m[1]] {
				t.Errorf("%s.md cites section %s, which does not exist", part, m[1])
			}
		}
	}
	if len(sections) == 0 || cited == 0 {
		t.Errorf("%d sections, cited %d times", len(sections), cited)
	}
}

// readGoFiles returns the contents of the repository's Go files, keyed by relative path.
func readGoFiles(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(repoDir, func(path string, d os.DirEntry, err error) error {
		if name := d.Name(); err == nil && d.IsDir() && (name == "bin" || name == "testdata" || name == "node_modules" || len(name) > 2 && name[0] == '.') {
			return filepath.SkipDir
		}
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		below, err := filepath.Rel(repoDir, path)
		files[below] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestPolicyPageExamplesAreValid(t *testing.T) {
	t.Parallel()
	examples := extractCodeBlocks(readDocPage(t, "policy.md"), "cedar")
	if len(examples) == 0 {
		t.Fatal("the page has no examples")
	}
	operations := []policy.Operation{{Name: "charge", Units: []events.Unit{"usd_cents"}}}
	for _, example := range examples {
		if _, err := policy.Parse([]byte(example), operations); err != nil {
			t.Errorf("%v:\n%s", err, example)
		}
	}
}

var generatedRegionPattern = regexp.MustCompile(`(?s)<!-- generated: (\S+) -->\n.*?<!-- end generated -->`)

// Every table that is derived from the code appears once in the manual, and is current.
func TestGeneratedTablesAreCurrent(t *testing.T) {
	t.Parallel()
	tables := referenceTables{}
	tables.addCommands(t)
	tables.addVerbs(t)
	tables.addErrors(t)
	tables.addSettings(t)
	tables.addAlerts(t)
	tables.addRemedies(t)
	for _, path := range listDocPages(t) {
		page := readFile(t, path)
		current := generatedRegionPattern.ReplaceAllStringFunc(page, func(region string) string {
			name := generatedRegionPattern.FindStringSubmatch(region)[1]
			table, found := tables[name]
			if !found {
				t.Fatalf("%s: the table %s is unknown, or appears twice", path, name)
			}
			delete(tables, name)
			return "<!-- generated: " + name + " -->\n\n" + table + "\n<!-- end generated -->"
		})
		switch {
		case current == page:
		case *update:
			if err := os.WriteFile(path, []byte(current), 0o644); err != nil {
				t.Fatal(err)
			}
		default:
			t.Errorf("%s is outdated; run go test ./cmd/effectd/internal/e2e -run GeneratedTables -update\n(-page +code):\n%s", path, gocmp.Diff(page, current))
		}
	}
	for name := range tables {
		t.Errorf("no page has the table %s, want a region that starts with <!-- generated: %[1]s -->", name)
	}
}

// referenceTables holds Markdown tables by the name of their region.
type referenceTables map[string]string

// docPathPattern matches the path of a page of the manual, with an optional anchor.
var docPathPattern = regexp.MustCompile(`docs/([a-z/-]+\.md)(#[a-z0-9-]+)?`)

// addRow appends a row to a table, and turns the paths of pages into links. The first row of a table
// also writes the header. An empty cell means that the code lacks a description, and fails the test.
func (r referenceTables) addRow(t *testing.T, name, header string, cells ...string) {
	t.Helper()
	if slices.Contains(cells, "") {
		t.Errorf("%s: row = %q, want a value for each of %s", name, cells, header)
	}
	if r[name] == "" {
		r[name] = "| " + header + " |\n" + strings.Repeat("| --- ", len(cells)) + "|\n"
	}
	r[name] += "| " + docPathPattern.ReplaceAllString(strings.Join(cells, " | "), "[$1](../$1$2)") + " |\n"
}

func (r referenceTables) addCommands(t *testing.T) {
	commands, err := root.NewParser(&root.Commands{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range commands.Model.Leaves(true) {
		users := strings.Trim(string(cli.RoleByCommand[c.Path()])+"; "+c.Tag.Get("users"), "; ")
		r.addRow(t, "commands-"+c.ClosestGroup().Key, "command | description | user", "`"+c.Path()+"`", strings.TrimSuffix(c.Help, "."), users)
	}
	for code, meaning := range cli.ExitDescriptions {
		r.addRow(t, "exit-codes", "exit code | meaning", strconv.Itoa(code), meaning)
	}
}

func (r referenceTables) addVerbs(t *testing.T) {
	allRoles := []events.Role{events.RoleProducer, events.RoleApprover, events.RoleOperator, events.RoleAuditor, events.RoleExecutor}
	for _, verb := range slices.Sorted(slices.Values(wire.Verbs())) {
		spec := verb.Spec()
		var roles, members []string
		for _, role := range allRoles {
			if spec.Allows(role) {
				roles = append(roles, string(role))
			}
		}
		if len(roles) == len(allRoles) {
			roles = []string{"any"}
		}
		for _, field := range reflect.VisibleFields(spec.Request) {
			name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
			if name == "" || name == "-" {
				continue
			}
			if strings.Contains(options, "omit") && !slices.Contains(spec.Required, name) {
				name += "?"
			}
			members = append(members, name)
		}
		r.addRow(t, "verbs", "verb | roles | purpose | request | reply", "`"+string(verb)+"`", strings.Join(roles, ", "),
			strings.TrimSuffix(spec.Summary, "."), "{"+strings.Join(members, ", ")+"}", "`"+strings.Join(schema.RepliesOf(verb), "`, `")+"`")
	}
}

func (r referenceTables) addErrors(t *testing.T) {
	undocumented := wire.Codes()
	inspectSource(t, repoDir+"/events/wire/errors.go", func(block *ast.GenDecl) {
		if block.Tok != token.CONST {
			return
		}
		table := "errors"
		if strings.Contains(block.Doc.Text(), "only by the HTTP API") {
			table = "errors-http"
		}
		for _, spec := range block.Specs {
			constant := spec.(*ast.ValueSpec)
			if constant.Type.(*ast.Ident).Name != "Code" {
				continue
			}
			code := wire.Code(strings.Trim(constant.Values[0].(*ast.BasicLit).Value, `"`))
			delete(undocumented, code)
			doc := splitComment(constant.Names[0].Name, constant.Doc.Text())
			r.addRow(t, table, "code | number | meaning | next step", "`"+string(code)+"`", strconv.Itoa(code.Status()), doc[""], doc["Next step"])
		}
	})
	if len(undocumented) > 0 {
		t.Errorf("codes without a constant in errors.go = %v, want none", undocumented)
	}
}

// settingsTableByFirstKey divides the fields of [home.Config] into tables.
var settingsTableByFirstKey = map[string]string{
	"format": "node", "limits": "limits", "disk_reserve": "storage", "backup": "backups", "tls": "console", "notify": "notifications",
}

func (r referenceTables) addSettings(t *testing.T) {
	comments := map[string]string{}
	inspectSource(t, repoDir+"/embedded/home/*.go", func(spec *ast.TypeSpec) {
		if fields, ok := spec.Type.(*ast.StructType); ok {
			for _, field := range fields.Fields.List {
				for _, name := range field.Names {
					comments[spec.Name.Name+"."+name.Name] = field.Doc.Text()
				}
			}
		}
	})
	var table string
	var addFields func(defaults reflect.Value, prefix string)
	addFields = func(defaults reflect.Value, prefix string) {
		for field, value := range defaults.Fields() {
			if field.Tag.Get("yaml") == "" {
				continue
			}
			key := prefix + field.Tag.Get("yaml")
			table = cmp.Or(settingsTableByFirstKey[key], table)
			if value.Kind() == reflect.Struct {
				addFields(value, key+".")
				continue
			}
			doc := splitComment(field.Name, comments[defaults.Type().Name()+"."+field.Name])
			kind := map[reflect.Kind]string{reflect.Int: "integer", reflect.String: "text", reflect.Bool: "boolean", reflect.Pointer: "map"}[value.Kind()]
			r.addRow(t, "settings-"+table, "key | type | default | meaning", "`"+key+"`", cmp.Or(doc["Values"], kind), cmp.Or(doc["Default"], formatSetting(value)), doc[""])
		}
	}
	addFields(reflect.ValueOf(home.Config{}.WithDefaults()), "")
}

// formatSetting returns a setting's value as it is written in effectd.yaml.
func formatSetting(value reflect.Value) string {
	if value.IsZero() && value.Kind() != reflect.Bool {
		return "none"
	}
	switch v := value.Interface().(type) {
	case home.Duration:
		return "`" + duration.Format(time.Duration(v)) + "`"
	case home.Size:
		units := []string{"", "KiB", "MiB", "GiB", "TiB"}
		for ; v%1024 == 0; v /= 1024 {
			units = units[1:]
		}
		return fmt.Sprintf("`%d%s`", v, units[0])
	default:
		return fmt.Sprintf("`%v`", v)
	}
}

// alertRulePattern matches the comment, the name and the severity of an alert rule.
var alertRulePattern = regexp.MustCompile(`((?: +# .*\n)*) +- alert: (\w+)\n(?s:.*?)severity: (\w+)`)

func (r referenceTables) addAlerts(t *testing.T) {
	for _, rule := range alertRulePattern.FindAllStringSubmatch(readFile(t, programDir+"/monitoring/alerts.yaml"), -1) {
		doc := splitComment(rule[2], regexp.MustCompile(`(?m)^ +# `).ReplaceAllString(rule[1], ""))
		r.addRow(t, "alerts", "Alert | Severity | Meaning | Action", "`"+rule[2]+"`", rule[3], doc[""], doc["Action"])
	}
}

// inspectSource calls visit for each node of type N in the Go files that match pattern.
func inspectSource[N ast.Node](t *testing.T, pattern string, visit func(N)) {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if n, ok := node.(N); ok {
				visit(n)
			}
		}
	}
}

var commentLabelPattern = regexp.MustCompile(`^(Action|Default|Next step|Values): `)

// splitComment divides the comment of name into table cells. A line that starts with a label, such
// as "Default: ", begins the cell with that key. The text before the first label has the key "", and
// loses its opening "Name", "Name is" or "Name means that".
func splitComment(name, comment string) map[string]string {
	cells, label := map[string]string{}, ""
	for line := range strings.Lines(regexp.MustCompile(`^`+name+` (is |means that )?`).ReplaceAllString(comment, "")) {
		if m := commentLabelPattern.FindStringSubmatch(line); m != nil {
			label, line = m[1], line[len(m[0]):]
		}
		cells[label] += line
	}
	for label, text := range cells {
		text = strings.TrimSuffix(strings.Join(strings.Fields(text), " "), ".")
		if label == "" && text != "" {
			text = strings.ToUpper(text[:1]) + text[1:]
		}
		cells[label] = text
	}
	return cells
}
