package e2e

import (
	"encoding/json/v2"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// newEnvOf returns the environment of a parsed command line, and its output.
func newEnvOf(t *testing.T, args ...string) (*cli.Env, *strings.Builder) {
	t.Helper()
	parser, err := root.NewParser(root.RestrictToCommand(args[0]))
	if err != nil {
		t.Fatal(err)
	}
	chosen, err := parser.Parse(args)
	if err != nil {
		t.Fatal(err)
	}
	printed := new(strings.Builder)
	e := &cli.Env{Process: testProcess{}, FindCommand: root.ParseCommand, Out: printed, Err: printed}
	e.SetCommand(chosen)
	return e, printed
}

func TestSuggestedCommandGetsTheCallersFlagsOnce(t *testing.T) {
	t.Parallel()
	byOperator, byUser := hint.New("get", "E"), hint.New("get", "E")
	byOperator.Role, byUser.User = events.RoleOperator, "eu/olga"
	for want, c := range map[string]hint.Command{
		"effectd get --data /d --as producer E":                    hint.New("get", "E"),
		"effectd get --data /d E":                                  byOperator,
		"effectd get --data /d --as eu/olga E":                     byUser,
		"effectd reconcile --data /d E":                            hint.New("reconcile", "E"),
		"effectd serve --data /e":                                  hint.New("serve", "--data %s", "/e"),
		"effectd get --help":                                       hint.New("get", "--help"),
		"effectd list --data /d --as producer --search=--data":     hint.New("list", "--search %s", "--data"),
		"effectd task get --data /d --as producer 'effectd list;'": hint.New("task get", "%s", "effectd list;"),
	} {
		e, printed := newEnvOf(t, "list", "--data", "/d", "--as", "producer")
		e.Note("%s", c)
		e.Note("%s; effectd doctor", e.Suggest(c))
		e.PrintPage(func(p *cli.Page) { p.Fact(p.Suggest(c)) })
		e.ReportError(clierr.Hint(errors.New("failed"), "%s", c))
		all := want + "\n" + want + "; effectd doctor --data /d\n  " + want + "\neffectd: failed\n  → " + want + "\n"
		if got := printed.String(); got != all {
			t.Errorf("printed %q, want %q", got, all)
		}
	}
}

// A settlement with a cost of zero would leave the invoice of a returned payment done and unpaid.
func TestCorrectingAnUnknownPaymentLeadsToPayingItAgain(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	id := b.pay("a", "A", http.StatusBadGateway)
	settle := withEvidence("1", "settle", id, "--outcome", "succeeded", "--cost", "USD=0")
	b.do(settle...).want(t, 1).wantStderr(t, "a success counts as done", "--release-key", "nothing was signed")
	r := b.do(withEvidence("return 1", "correct", id, "--cost", "USD=0", "--yes")...).want(t, 1).wantStderr(t, "only if nothing came back")
	if settle := findHint(t, r, `effectd (settle [^;]*)`); slices.Contains(settle, "--cost") {
		t.Fatalf("hint = %q, want no --cost", settle)
	}
	effectd(t, append(fillHint(t, r, "correct"), "--yes")...).want(t, 0)
	b.wantSpent(0)
	b.do("list", "--not-done").want(t, 0).wantStdout(t, id)
}

func TestHintsNameAUserWhoExists(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	add := func(name, role string) { b.do("user", "add", name, "--role", role, "--tenant", "eu").want(t, 0) }
	wantUser := func(want string) {
		t.Helper()
		b.do("resume", "--as", "till").want(t, 1).wantStderr(t, "pass --as "+want+"\n")
		b.do(payArgs("a", "A", "--as", "till")...).want(t, 1).wantStderr(t, "effectd task open --as "+want+" ")
	}
	add("till", "producer")
	wantUser("eu/NAME")
	add("anna", "operator")
	wantUser("eu/operator")
	add("bert", "operator")
	wantUser("eu/anna")
}

func TestUnavailableLedgerSuggestsNoSecondNode(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	wantStart := func(want bool) {
		t.Helper()
		for _, err := range []error{wire.NewError(wire.LedgerUnavailable, "no leader"), client.ErrUnreachable} {
			e, printed := newEnvOf(t, "list", "--data", dir)
			e.ReportError(err)
			if got := printed.String(); strings.Contains(got, "effectd serve") != want || !strings.Contains(got, "effectd doctor --data") {
				t.Errorf("printed %q, want effectd doctor, and effectd serve: %t", got, want)
			}
		}
	}
	wantStart(true)
	serve(t, dir)
	wantStart(false)
}

func TestRestartHintKeepsTheAddressOfTheAPI(t *testing.T) {
	t.Parallel()
	const console = "http://localhost:8222"
	dir := newLedgerDir(t)
	h, err := home.Open(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ console, api, want string }{
		{console, "http://127.0.0.1:8222", ""},
		{console, "http://127.0.0.1:9000", " --api 127.0.0.1:9000"},
		{"", "http://127.0.0.1:9000", " --api 127.0.0.1:9000"},
		{"", "https://pay.example", " --api HOST:PORT"},
		{"", "", ""},
	} {
		left, err := json.Marshal(nodefile.Info{Data: h.Dir(), Console: c.console, LocalURL: c.console, APIURL: c.api})
		if err != nil {
			t.Fatal(err)
		}
		writeFileInDir(t, dir, nodefile.Name, string(left))
		if got, want := connect.ServeCommand(h), "effectd serve --data "+h.Dir()+c.want; got != want {
			t.Errorf("%+v: command = %s, want %s", c, got, want)
		}
	}
}

func TestUsageErrorKeepsItsHint(t *testing.T) {
	t.Parallel()
	effectd(t, "dismiss", "--reason", "x").want(t, 2).wantStderr(t, "run: effectd attention")
	effectd(t, "correct", "x", "--source", "x", "--reference", "x").want(t, 2).wantStderr(t, "effectd correct --help")
}

func TestUsageHintHasTheCallersFlags(t *testing.T) {
	t.Parallel()
	effectd(t, "retry", "--data", "/d").want(t, 2).wantStderr(t, "run: effectd attention --data /d\n")
	effectd(t, "retry", "--data", "/d", "--as", "producer").want(t, 2).wantStderr(t, "an operator can run: effectd attention --data /d\n")
}

func TestHintsDoNotSendAProducerToAnOperatorsCommand(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	b.do("user", "add", "till", "--role", "producer").want(t, 0)
	for _, args := range [][]string{{"list", "--cause", "queued"}, {"list", "--cause", "denied"}, {"retry", "--cause", "queued"}} {
		r := b.do(append(args, "--as", "till")...).wantStderr(t, "an operator can run: ")
		effectd(t, findHint(t, r, `an operator can run: effectd (.*)`)...).want(t, 0)
	}
}

func TestWithdrawalOfAnEndedStepTellsThatItIsRecorded(t *testing.T) {
	t.Parallel()
	const recorded = "the withdrawal is recorded"
	b := openBooks(t, "", "")
	declined, paid := b.pay("a", "A", http.StatusPaymentRequired), b.pay("b", "B", http.StatusCreated)
	for range 2 {
		r := b.do("withdraw", declined).want(t, 0)
		if !strings.Contains(r.err, recorded) || strings.Contains(r.err, "--replace") {
			t.Errorf("hint = %q, want %q, and no way to pay the step", r.err, recorded)
		}
	}
	b.do("retry", declined, "--replace", "--yes").want(t, 1)
	if r := b.do("withdraw", paid).want(t, 1); strings.Contains(r.err, recorded) {
		t.Errorf("hint for a paid step = %q, want no %q", r.err, recorded)
	}
}

func TestGetAndAttentionPutTheCorrectionOfARefusedRequestFirst(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	id := b.pay("a", "A", http.StatusPaymentRequired)
	for _, text := range []string{b.do("get", id).err, b.do("attention").out} {
		correction, retry := strings.Index(text, "its producer can replace it"), strings.Index(text, "if the cause is fixed at the service")
		if correction < 0 || retry < correction {
			t.Errorf("output = %q, want the correction, and then the retry", text)
		}
	}
}

func TestUnknownStepIsNamedWithItsEscapes(t *testing.T) {
	t.Parallel()
	const typed, escaped = "Weber A/S/RE-3", "Weber A%2FS/RE-3"
	b := openBooks(t, "", "")
	b.pay(escaped, "A", http.StatusCreated)
	for _, command := range []string{"get", "history", "replay", "withdraw", "correct --release-key --source bank --reference 1"} {
		b.do(append(strings.Fields(command), "--run-id", "r", "--step", typed)...).want(t, 1).wantStderr(t, escaped)
	}
}
