package match

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
)

// A status tells whether a row has moved money.
type status uint8

const (
	booked status = iota
	void
	unclear
)

// A Row is one line of a statement.
type Row struct {
	Line int
	Text string // the cell of the key column

	amount, refunded int64
	kind             string // the service's name for the type of transaction
	remark           string // why the row is not booked
	doubt            string // why the row proves nothing, although it counts as booked
	date             span
	isDateNamed      bool // the user has named the date's column
	status           status
	mayBeCut         bool
	isDebit          bool // according to a column other than the amount
}

func (r *Row) isBefore(at events.Instant) bool { return r.HasDate() && r.date.latest < at }

// HasDate reports whether the row's booking date is known.
func (r *Row) HasDate() bool { return r.date.latest != 0 }

// A Layout describes a statement. Only KeyColumn is required.
type Layout struct {
	KeyColumn, AmountColumn, DateColumn string
	Decimal                             string
	// Currency is that of the amounts. Its exponent is 0 if they are in minor units.
	Currency words.Currency
	// PaidStatuses adds to the values of a status column that mean a completed payment.
	PaidStatuses []string
	By           By
	Now          time.Time
}

// The names of the columns that qualify a row, and their values.
var (
	statusColumns    = []string{"status", "transaction status", "payment status", "payout status"}
	currencyColumns  = []string{"currency", "currency code", "währung", "waehrung", "ccy"}
	directionColumns = []string{"balance impact", "debit/credit", "credit/debit", "dr/cr", "d/c", "soll/haben", "s/h", "type"}
	kindColumns      = []string{"type", "transaction type", "reporting category", "typ", "buchungstext", "umsatzart"}

	paidStatuses = []string{"paid", "succeeded", "success", "successful", "completed", "complete", "booked", "posted", "settled",
		"cleared", "executed", "processed", "available", "ok", "gebucht", "abgeschlossen", "ausgeführt"}
	voidStatuses = []string{"failed", "denied", "declined", "rejected", "canceled", "cancelled", "voided", "abgelehnt", "fehlgeschlagen"}
	unpaidMarks  = slices.Concat(voidStatuses, []string{"pending", "scheduled", "unpaid", "returned", "reversed", "reverted", "bounced",
		"vorgemerkt", "umsatz vorgemerkt", "ausstehend", "storniert"})
	signByWord = map[string]int64{"debit": -1, "dr": -1, "d": -1, "soll": -1, "s": -1, "credit": 1, "cr": 1, "c": 1, "haben": 1, "h": 1}
)

// A rowReader holds the indexes of a statement's columns. An absent column has the index -1.
type rowReader struct {
	Layout
	file                                        *table.File
	key, amount, date                           int
	status, currency, direction, kind, refunded int
	captured, dispute                           int
	amounts, refunds                            *table.Amounts
	dates                                       dateReader
}

// ReadRows reads a statement. It fails at the first row that is incomplete or unreadable, because that
// row could be a return or a second payment.
func ReadRows(f *table.File, l Layout) ([]*Row, error) {
	r, err := newRowReader(f, l)
	if err != nil {
		return nil, err
	}
	var rows []*Row
	for cells, err := range f.Rows() {
		if err != nil {
			return nil, err
		}
		row, err := r.read(cells)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	signDebits(rows)
	return rows, nil
}

// signDebits negates the debits of a statement whose amounts have no signs. In any other statement,
// the sign is the better evidence: the type D can stand for a deposit.
func signDebits(rows []*Row) {
	if slices.ContainsFunc(rows, func(r *Row) bool { return r.amount < 0 }) {
		return
	}
	for _, row := range rows {
		if row.isDebit {
			row.amount = -row.amount
		}
	}
}

func newRowReader(f *table.File, l Layout) (_ *rowReader, err error) {
	named := func(name string) (i int) {
		if name == "" || err != nil {
			return -1
		}
		i, err = f.Column(name)
		return i
	}
	optional := func(names ...string) int {
		if i := slices.IndexFunc(names, f.Has); i >= 0 {
			return named(names[i])
		}
		return -1
	}
	r := &rowReader{Layout: l, file: f, key: named(l.KeyColumn), amount: named(l.AmountColumn), date: named(l.DateColumn),
		status: optional(statusColumns...), direction: optional(directionColumns...), kind: optional(kindColumns...),
		refunded: optional("amount refunded", "amount reversed"), captured: optional("captured"), dispute: optional("dispute status")}
	// Some banks repeat the currency's column after each column of amounts.
	if next := r.amount + 1; next < len(f.Columns) && slices.Contains(currencyColumns, normalize(f.Columns[next])) {
		r.currency = next
	} else {
		r.currency = optional(currencyColumns...)
	}
	if err != nil {
		return nil, err
	}
	if r.key == r.amount {
		return nil, f.Errorf(f.HeaderLine, "the column %q cannot hold both the key and the amount", l.KeyColumn)
	}
	if r.date < 0 && l.By.CanRecur() {
		r.date = findDateColumn(f, r.key)
	}
	if r.date >= 0 {
		r.dates = newDateReader(f, r.date, l.Now)
	}
	if r.amount < 0 {
		return r, nil
	}
	if r.amounts, err = f.Amounts(r.amount, l.Decimal); err == nil && r.refunded >= 0 {
		r.refunds, err = f.Amounts(r.refunded, l.Decimal)
	}
	return r, err
}

// word returns a normalized cell, or "" if the statement lacks the column.
func word(cells table.Row, column int) string {
	if column < 0 {
		return ""
	}
	return normalize(cells.Cells[column])
}

func (r *rowReader) read(cells table.Row) (*Row, error) {
	text, err := r.file.Text(cells, r.key)
	if err != nil {
		return nil, err
	}
	// The copies let go of the rest of the line.
	row := &Row{Line: cells.Line, Text: strings.Clone(text), kind: strings.Clone(word(cells, r.kind)), mayBeCut: r.mayBeCut(cells)}
	if status, column := r.statusOf(cells); status != booked {
		row.status, row.remark = status, fmt.Sprintf("the row's %s is %q", r.file.Columns[column], cells.Cells[column])
		return row, nil
	}
	row.doubt = r.findUnpaidMark(cells)
	if err := r.readDate(cells, row); err != nil {
		return nil, err
	}
	if r.amounts == nil {
		return row, nil
	}
	if row.amount, err = r.amounts.Minor(cells, r.Currency.Code, r.Currency.Exponent); err != nil {
		return nil, err
	}
	row.isDebit = signByWord[word(cells, r.direction)] < 0
	if r.hasRefund(cells) {
		row.refunded, err = r.refunds.Minor(cells, r.Currency.Code, r.Currency.Exponent)
		row.refunded = max(row.refunded, -row.refunded)
	}
	return row, err
}

// readDate fails for an unreadable date only if the user has named the column.
func (r *rowReader) readDate(cells table.Row, row *Row) (err error) {
	if r.date < 0 {
		return nil
	}
	row.isDateNamed = r.DateColumn != ""
	if row.date, err = r.dates.read(cells.Cells[r.date]); err == nil {
		return nil
	}
	if row.isDateNamed {
		return r.file.CellErrorf(cells, r.date, "%v", err)
	}
	row.doubt = fmt.Sprintf("the row's %s %v", r.file.Columns[r.date], err)
	return nil
}

// findUnpaidMark finds a status in a column whose name, such as State or Info, can mean something else.
func (r *rowReader) findUnpaidMark(cells table.Row) string {
	for i, cell := range cells.Cells {
		isCell := func(s string) bool { return strings.EqualFold(s, cell) }
		if i != r.key && slices.ContainsFunc(unpaidMarks, isCell) && !slices.ContainsFunc(r.PaidStatuses, isCell) {
			return fmt.Sprintf("the row may not be a payment, because its %s is %q", r.file.Columns[i], cell)
		}
	}
	return ""
}

func (r *rowReader) hasRefund(cells table.Row) bool {
	return strings.ContainsAny(word(cells, r.refunded), "123456789")
}

// statusOf returns a row's status and, unless it is booked, the column that decides it.
func (r *rowReader) statusOf(cells table.Row) (_ status, column int) {
	currency := word(cells, r.currency)
	switch {
	case slices.Contains(voidStatuses, word(cells, r.status)):
		return void, r.status
	case r.status >= 0 && !r.isPaid(cells):
		return unclear, r.status
	case word(cells, r.direction) == "memo":
		return unclear, r.direction
	case word(cells, r.captured) == "false":
		return unclear, r.captured
	case !slices.Contains([]string{"", "won"}, word(cells, r.dispute)):
		return unclear, r.dispute
	case r.currency >= 0 && r.Currency.Code != "" && !strings.EqualFold(currency, r.Currency.Code):
		return unclear, r.currency
	case r.amount >= 0 && cells.Cells[r.amount] == "":
		return unclear, r.amount
	case r.amount < 0 && r.hasRefund(cells):
		return unclear, r.refunded
	}
	return booked, -1
}

func (r *rowReader) isPaid(cells table.Row) bool {
	status := word(cells, r.status)
	if strings.HasSuffix(status, "refunded") && r.hasRefund(cells) {
		return true
	}
	return slices.Contains(paidStatuses, status) || slices.ContainsFunc(r.PaidStatuses, func(s string) bool { return normalize(s) == status })
}

// mayBeCut reports whether the file ends in a cell whose beginning could pass for another value, as
// INV-1 does for INV-10.
func (r *rowReader) mayBeCut(cells table.Row) bool {
	if !cells.Unterminated {
		return false
	}
	switch last := len(cells.Cells) - 1; last {
	case r.key:
		return r.By != ByKey
	case r.amount:
		cell := cells.Cells[last]
		separator := strings.LastIndexAny(cell, ".,")
		return separator < 0 || len(cell)-separator-1 != r.Currency.Exponent
	case r.direction:
		return signByWord[word(cells, last)] == 0
	case r.kind, r.refunded, r.captured, r.dispute:
		return true
	case r.date:
		return r.DateColumn != ""
	}
	return false
}
