package table

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

// describe returns the invoices and their amounts in cents, or the first error.
func describe(text, decimal string) string {
	f, err := Read("f", strings.NewReader(text), Encoding{}, "invoice", "amount")
	if err != nil {
		return err.Error()
	}
	invoice, _ := f.Column("invoice")
	amount, _ := f.Column("amount")
	amounts, err := f.Amounts(amount, decimal)
	if err != nil {
		return err.Error()
	}
	var all []string
	for row, err := range f.Rows() {
		name, textErr := f.Text(row, invoice)
		n, amountErr := amounts.Minor(row, "EUR", 2)
		if err := errors.Join(err, textErr, amountErr); err != nil {
			return err.Error()
		}
		all = append(all, fmt.Sprintf("%s=%d", name, n))
	}
	return strings.Join(all, " ")
}

const plain, plainResult = "invoice,amount\n007,1234.50\nMüller,-3\n", "007=123450 Müller=-300"

func encode(e encoding.Encoding) string {
	text, _ := e.NewEncoder().String(plain)
	return text
}

var forms = map[string]string{
	"plain":           plain,
	"semicolons":      "invoice;amount\r\n007;1.234,50 €\r\nMüller;3,00-\r\n",
	"tabs":            strings.ReplaceAll(plain, ",", "\t"),
	"CR":              strings.ReplaceAll(plain, "\n", "\r"),
	"mark":            encode(unicode.UTF8BOM),
	"UTF-16LE":        encode(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)),
	"UTF-16BE":        encode(unicode.UTF16(unicode.BigEndian, unicode.UseBOM)),
	"title":           "sep=,\n\"Open\" items; January\nInvoice,\n\n" + plain,
	"empty rows":      " INVOICE ,Amount\n,\n007, \"1,234.50\"\n\nMüller,(3.00)\n,,,",
	"protected zeros": "invoice,amount,note\n=\"007\",1234.5,5\" disk\nMüller,−3,\"a\nb\"\n",
	"final separator": "invoice,amount\n007,1234.50,\nMüller,-3,\n",
	"second header":   "invoice,amount\n007,1234.50\ninvoice,amount\nMüller,-3\n",
	"JSON Lines":      `{"invoice":"007","amount":1234.500}` + "\n\n" + `{"amount":"-3,00","invoice":"M\u00fcller","x":null}`,
}

func TestEveryFormGivesTheSameRows(t *testing.T) {
	for name, text := range forms {
		if got := describe(text, ""); got != plainResult {
			t.Errorf("%s: got %q, want %q", name, got, plainResult)
		}
	}
}

func TestFaultsNameTheLineAndTheCause(t *testing.T) {
	for text, want := range map[string]string{
		" \n":                                    "f: the file is empty",
		"PK\x03\x04":                             ".xlsx",
		"Title\ninvoice;Betrag\n":                `line 2: there is no column "amount"; the columns are ["invoice" "Betrag"]`,
		"invoice,amount,Amount\n":                "line 1: more than one column",
		"A,1\n" + plain:                          "line 2: the header is below a row",
		"Title\n\n" + plain + "\"a\nb\",1\nc":    "line 8: the row does not fit",
		plain + "a,1,234\n":                      "line 4: the row does not fit",
		"invoice,amount,note\na,1,\nb,1,234,\n":  "line 3: the row does not fit",
		plain + "a,\"12":                         "line 4: a quoted cell",
		plain + "a\"b,\"12":                      "line 4: a quoted cell",
		plain + "M\xc3":                          "line 4: the text cannot be decoded",
		plain + "4.2E+15,1\n":                    `line 4: "4.2E+15" in column "invoice" is in scientific`,
		plain + "#REF!,1\n":                      "spreadsheet's error",
		`{"invoice":"a","amount":1}` + "\n{\"in": "line 2: the line is not one complete",
		plain + strings.Repeat("a,1\n", MaxRows): "limit of 250000 rows",
	} {
		if got := describe(text, ""); !strings.Contains(got, want) {
			t.Errorf("%.80q: got %.200q, want %q", text, got, want)
		}
	}
}

func TestAmounts(t *testing.T) {
	for _, c := range []struct{ cells, decimal, want string }{
		{"1,234", "", "ambiguous"}, {"1.000|5", "", "ambiguous"}, {"1,234|1.5|1,5", "", "ambiguous"},
		{"1,234|0.50", "", "=123400 =50$"}, {"1.234|0,50", "", "=123400 =50$"}, {"1,234|1,000,000", "", "=123400 =100000000$"},
		{"1,234", ".", "=123400$"}, {"1,230", ",", "=123$"}, {"1,234", ",", "decimal places"}, {"1.50", ",", "not a number"},
		{"1'234.50|1\u202f234,50|1,23,456.00", "", "=123450 =123450 =12345600$"},
		{"-€5|EUR -5|+5|.5", "", "=-500 =-500 =500 =50$"}, {"$5", "", "not in EUR"}, {"5 USD", "", "not in EUR"},
		{"--5", "", "not a number"}, {"5%", "", "not a number"}, {"5k", "", "not a number"}, {"1.2.2026", "", "not a number"},
		{"4,2E+15", "", "scientific"}, {"90071992547409.92", "", "too large"},
	} {
		got := describe("invoice;amount\n;"+strings.ReplaceAll(c.cells, "|", "\n;")+"\n", c.decimal) + "$"
		if !strings.Contains(got, c.want) {
			t.Errorf("%q with --decimal %q: got %q, want %q", c.cells, c.decimal, got, c.want)
		}
	}
}

func TestLargeFileIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "large.csv")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, MaxBytes+1)); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path, Encoding{}); !strings.Contains(fmt.Sprint(err), "64 MiB") {
		t.Fatalf("got %v, want an error with the limit", err)
	}
}

func TestCutOffRowIsNeverReturnedAsComplete(t *testing.T) {
	for n := len("invoice,amount\n"); n < len(plain); n++ {
		f, err := Read("f", strings.NewReader(plain[:n]), Encoding{}, "invoice")
		if isCutInLetter := !utf8.ValidString(plain[:n]); (err != nil) != isCutInLetter {
			t.Fatalf("%q: error = %v, want one only within a letter", plain[:n], err)
		} else if err != nil {
			continue
		}
		for row, err := range f.Rows() {
			if err == nil && !row.Unterminated && !strings.Contains(plain, strings.Join(row.Cells, ",")+"\n") {
				t.Errorf("%q: got the complete row %q, want an error or Unterminated", plain[:n], row.Cells)
			}
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, text := range forms {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, saved []byte) {
		file, err := Read("f", bytes.NewReader(saved), Encoding{}, "amount")
		if err != nil {
			return
		}
		column, _ := file.Column("amount")
		amounts, _ := file.Amounts(column, "")
		digits := func(s string) string {
			return strings.Trim(strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r < '0' || r > '9' }), ""), "0")
		}
		previous := file.HeaderLine
		for row := range file.Rows() {
			if row.Line <= previous || len(row.Cells) != len(file.Columns) {
				t.Fatalf("got %+v, want %d cells below line %d", row, len(file.Columns), previous)
			}
			previous = row.Line
			if n, err := amounts.Minor(row, "", 2); err == nil && digits(fmt.Sprint(n)) != digits(row.Cells[column]) {
				t.Fatalf("got %d, want the digits of %q", n, row.Cells[column])
			}
		}
	})
}
