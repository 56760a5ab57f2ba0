package table

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/currency"
)

// maxAmount is the largest integer that JSON represents exactly.
const maxAmount = 1<<53 - 1

// Amounts reads the numbers of one column.
type Amounts struct {
	file     *File
	column   int
	decimal  string // the decimal separator, or "" if it is undecided
	isStated bool
}

// Amounts returns the reader of a column. If decimal is "", the cells that have only one reading
// decide the decimal separator, provided that they agree.
func (f *File) Amounts(column int, decimal string) (*Amounts, error) {
	a := &Amounts{file: f, column: column, isStated: decimal != ""}
	switch decimal {
	case ".", "point", "dot":
		a.decimal = "."
	case ",", "comma":
		a.decimal = ","
	case "":
		a.decimal = f.inferDecimal(column)
	default:
		return nil, fmt.Errorf(`--decimal must be "." or ",", not %q`, decimal)
	}
	return a, nil
}

func (f *File) inferDecimal(column int) string {
	hasPoint, hasComma := false, false
	for row, err := range f.Rows() {
		if err != nil || row.isJSONNumber(column) {
			continue
		}
		switch n := parseAmount(row.Cells[column]); {
		case n.withPoint != "" && n.withComma == "":
			hasPoint = true
		case n.withPoint == "" && n.withComma != "":
			hasComma = true
		}
	}
	switch {
	case hasPoint == hasComma:
		return ""
	case hasPoint:
		return "."
	}
	return ","
}

// Number returns a number without a currency in the syntax of JSON, such as "-1234.50". It keeps the
// decimal places as they were written.
func (a *Amounts) Number(r Row) (string, error) {
	number, label, err := a.read(r)
	if label != "" {
		return "", a.file.CellErrorf(r, a.column, "has a currency, but the column is read as plain numbers")
	}
	return number, err
}

// Minor returns an amount in units of 10^-exponent. If code is not empty, a currency in the cell must
// agree with it.
func (a *Amounts) Minor(r Row, code string, exponent int) (int64, error) {
	number, label, err := a.read(r)
	if err != nil {
		return 0, err
	}
	if !canDenote(label, code) {
		return 0, a.file.CellErrorf(r, a.column, "is not in %s; use one file for each currency", code)
	}
	whole, fraction, _ := strings.Cut(number, ".")
	fraction = strings.TrimRight(fraction, "0")
	if len(fraction) > exponent {
		return 0, a.file.CellErrorf(r, a.column, "has more than %d decimal places; round it in the file", exponent)
	}
	n, err := strconv.ParseInt(whole+fraction+strings.Repeat("0", exponent-len(fraction)), 10, 64)
	if err != nil || n > maxAmount || n < -maxAmount {
		return 0, a.file.CellErrorf(r, a.column, "is too large for an amount")
	}
	return n, nil
}

func (a *Amounts) read(r Row) (number, label string, err error) {
	cell, err := a.file.Text(r, a.column)
	if err != nil {
		return "", "", err
	}
	if cell == "" {
		return "", "", a.file.Errorf(r.Line, "column %q is empty; enter an amount, or remove the row", a.file.Columns[a.column])
	}
	n := parseAmount(cell)
	switch {
	case r.isJSONNumber(a.column), a.decimal == ".":
		number = n.withPoint
	case a.decimal == ",":
		number = n.withComma
	case n.withPoint == "", n.withComma == "", n.withPoint == n.withComma:
		number = cmp.Or(n.withPoint, n.withComma)
	default:
		return "", "", a.file.CellErrorf(r, a.column, `is ambiguous: it is %s with --decimal ".", and %s with --decimal ","; pass one of them`,
			n.withPoint, n.withComma)
	}
	switch {
	case number != "":
		return number, n.label, nil
	case a.isStated:
		return "", "", a.file.CellErrorf(r, a.column, "is not a number with --decimal %q; correct the cell or the flag", a.decimal)
	}
	return "", "", a.file.CellErrorf(r, a.column, "is not a number; correct the cell")
}

// An amount has a cell's reading with each decimal separator, or "" where there is none.
type amount struct{ withPoint, withComma, label string }

var (
	typography = strings.NewReplacer("−", "-", "–", "-", "\u00a0", " ", "\u202f", " ", "\u2009", " ", "’", "'")
	signs      = strings.NewReplacer("-", "", "+", "", "(", "", ")", "", " ", "")
	withPoint  = numberPattern(`\.`, `,`)
	withComma  = numberPattern(`,`, `\.`)
	// symbols lists the currencies that each symbol can denote.
	symbols = map[string]string{
		"€": "EUR", "£": "GBP", "¥": "JPY CNY", "￥": "JPY CNY", "₹": "INR", "₩": "KRW", "zł": "PLN", "Kč": "CZK", "kr": "SEK NOK DKK ISK",
		"R$": "BRL", "US$": "USD", "$": "USD CAD AUD NZD SGD HKD MXN ARS CLP COP TWD",
	}
)

// numberPattern accepts digits in groups of three, and the Indian groups of two.
func numberPattern(decimal, group string) *regexp.Regexp {
	return regexp.MustCompile(fmt.Sprintf(
		`^(\d*|[1-9]\d{0,2}(?:(?:%[2]s\d{3})+|(?:[ ']\d{3})+)|[1-9]\d?(?:%[2]s\d\d)+%[2]s\d{3})(?:%[1]s(\d+))?$`, decimal, group))
}

func parseAmount(cell string) amount {
	cell = typography.Replace(cell)
	start, end := strings.IndexAny(cell, "0123456789.,"), strings.LastIndexAny(cell, "0123456789")+1
	if end == 0 {
		return amount{}
	}
	before, digits, after := cell[:start], cell[start:end], cell[end:]
	label := signs.Replace(before + after)
	if !isCurrency(label) {
		return amount{}
	}
	sign := ""
	switch strings.ReplaceAll(strings.Replace(before+"#"+after, label, "", 1), " ", "") {
	case "#", "+#", "#+":
	case "-#", "#-", "(#)":
		sign = "-"
	default:
		return amount{}
	}
	return amount{parseDigits(withPoint, sign, digits), parseDigits(withComma, sign, digits), label}
}

func parseDigits(pattern *regexp.Regexp, sign, digits string) string {
	m := pattern.FindStringSubmatch(digits)
	if m == nil {
		return ""
	}
	whole := strings.Join(strings.FieldsFunc(m[1], func(r rune) bool { return r < '0' }), "")
	return strings.TrimSuffix(sign+cmp.Or(strings.TrimLeft(whole, "0"), "0")+"."+m[2], ".")
}

// IsAmount reports whether a cell is a number, with or without a currency.
func IsAmount(cell string) bool {
	n := parseAmount(cell)
	return n.withPoint != "" || n.withComma != ""
}

func isCurrency(label string) bool {
	if label == "" || symbols[label] != "" {
		return true
	}
	_, err := currency.ParseISO(label)
	return err == nil
}

// IsOtherCurrency reports whether a text is the code or the symbol of a currency other than code.
func IsOtherCurrency(text, code string) bool { return isCurrency(text) && !canDenote(text, code) }

func canDenote(label, code string) bool {
	return label == "" || code == "" || strings.EqualFold(label, code) || slices.Contains(strings.Fields(symbols[label]), strings.ToUpper(code))
}
