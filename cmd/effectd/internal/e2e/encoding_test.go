package e2e

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/htmlindex"

	"github.com/effectd/effectd/events/wire"
)

func savedAs(t *testing.T, label, text string) string {
	t.Helper()
	encoding, err := htmlindex.Get(label)
	if err == nil {
		text, err = encoding.NewEncoder().String(text)
	}
	if err != nil {
		t.Fatalf("save %q as %s: %v", text, label, err)
	}
	return text
}

func (b *books) submitTable(saved string, more ...string) cmdResult {
	b.t.Helper()
	return b.do(append([]string{"submit", "--from", writeTempFile(b.t, "invoices.csv", saved), "-t", "shop", "-o", "pay", "--run-id", "r",
		"--step-column", "invoice", "--wait", "terminal", "--yes"}, more...)...)
}

func TestTableIsSentOnlyInItsStatedEncoding(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	names := map[string]string{"windows-1250": "Łukasz Żółć", "cp1251": "Ромашка", "Windows-1254": "Işık", "shift_jis": "山田ソフト",
		"macintosh": "Müller", "latin1": "François"}
	for label, name := range names {
		saved := savedAs(t, label, "invoice,amount\n"+name+" "+label+",100\n")
		r := b.submitTable(saved).want(t, 1).wantStderr(t, "line 2", "--encoding NAME", "nothing was submitted")
		if strings.Contains(r.err, "1252") {
			t.Errorf("refusal = %s, want no guess", r.err)
		}
		b.submitTable(saved, "--encoding", label).want(t, 0).wantStdout(t, name)
		x := decodeJSON[wire.Effect](t, b.do("get", "--run-id", "r", "--step", name+" "+label, "--json").want(t, 0))
		if !strings.Contains(x.Resource, name) && !strings.Contains(x.BusinessKey, strings.ToLower(name)) {
			t.Errorf("%s: business key = %q, want it to have %q", label, x.BusinessKey, name)
		}
	}
	b.submitTable("invoice,amount\nA-1,100\n", "--encoding", "polish").want(t, 2).wantStderr(t, "--encoding", "WHATWG")
	b.do(payArgs("A-1", "A-1", "--encoding", "windows-1250")...).want(t, 2).wantStderr(t, "--encoding", "--from")
	b.submitTable("invoice,amount\nGröße,100\n", "--encoding", "windows-1252").want(t, 1).wantStderr(t, "UTF-8", "omit --encoding")
	b.submitTable("invoice,amount\nGr\uFFFDe,100\n").want(t, 1).wantStderr(t, "line 2", "U+FFFD")
	if got := b.requests.Load(); got != int64(len(names)) {
		t.Errorf("requests = %d, want %d", got, len(names))
	}
}

func TestRowThatWasPaidUnderAGarbledNameIsNotPaidAgain(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	b.pay("£ukasz ¯ó³æ", "1", http.StatusCreated)
	b.pay("ŽR“c", "2", http.StatusCreated)
	b.submitTable("invoice,amount\n山田,100\n").want(t, 1).wantStderr(t, "line 2", "ŽR“c")
	b.submitTable(savedAs(t, "windows-1250", "invoice,amount\nŁukasz Żółć,100\n"), "--encoding", "windows-1250").want(t, 1).wantStderr(t, "line 2", "£ukasz ¯ó³æ")
	if got := b.requests.Load(); got != 2 {
		t.Errorf("requests = %d, want 2", got)
	}
}

func TestMatchAndSettleReadAStatedEncoding(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	b.pay("Żółć 1", "Żółć-1", http.StatusBadGateway)
	b.pay("Żółć 2", "Żółć-2", http.StatusBadGateway)
	statement := savedAs(t, "windows-1250", "Data księgowania,Text,Amount\n"+time.Now().Format(time.DateOnly)+",Żółć-1,-50.00\n")
	b.match(statement).want(t, 1).wantStderr(t, "line 1", "--encoding NAME")
	unknown := filepath.Join(t.TempDir(), "unknown.csv")
	b.match(statement, "--encoding", "windows-1250", "--settle", "--yes", "--write-unknown", unknown).
		wantLastCounts(t, map[string]int{"agrees": 1, "still_unknown": 1})

	returned := writeTempFile(t, "returned.csv", savedAs(t, "windows-1250", strings.TrimPrefix(readFile(t, unknown), "\uFEFF")))
	settle := []string{"settle", "--outcome", "no_effect", "--yes", "--json", "--from"}
	b.do(append(settle, returned)...).want(t, 1).wantStderr(t, "line 2", "--encoding NAME")
	b.do(append(settle, returned, "--encoding", "windows-1250")...).want(t, 0).wantLastCounts(t, map[string]int{"settled": 1})
	b.do(append(settle, unknown, "--encoding", "windows-1250")...).want(t, 0).wantLastCounts(t, map[string]int{"already_settled": 1})
	b.do(withEvidence("1", "settle", "--run-id", "r", "--step", "Żółć 2", "--outcome", "no_effect", "--encoding", "cp1250")...).want(t, 2)
}

func TestHintToRevertKeepsTheEncoding(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", producersMayAsk+`forbid (principal, action == Action::"commit", resource);`)
	submit := func(amount string) cmdResult {
		return b.submitTable(savedAs(t, "windows-1250", "invoice,amount\nŻółć,"+amount+"\n"), "--encoding", "windows-1250", "--replace", "--wait", "none")
	}
	submit("100").want(t, 0)
	submit("").want(t, 1)
	submit("100").wantStderr(t, "--revert", "--encoding=windows-1250")
}

func TestArgumentThatIsNotUTF8IsRefused(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	for _, args := range [][]string{payArgs("a", "M\xfcller"), payArgs("M\xfcller", "b"), payArgs("c", "c", "--subject=M\xfcller")} {
		b.do(append(args, "--wait", "terminal")...).want(t, 2).wantStderr(t, `M\xfcller`, "UTF-8")
	}
	if got := b.requests.Load(); got != 0 {
		t.Errorf("requests = %d, want 0", got)
	}
}
