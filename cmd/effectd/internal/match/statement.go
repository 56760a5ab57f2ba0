package match

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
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
	Text string // the cells of the key columns

	cells, keys      []string
	credit           int64
	amount, refunded int64
	openAmount       int64  // of a row that has failed or has an open status, if it is readable
	kind             string // the service's name for the type of transaction
	remark           string // why the row is not booked
	doubt            string // why the row proves nothing, although it counts as booked
	date             span
	yearEnd          events.Instant // of a date in which only the year is readable
	isDateNamed      bool           // the user has named the date's column
	status           status
	mayBeCut         bool
	flow             flow
	flowColumn       int
	markColumn       int
	isMarked         bool  // a cell marks it as unpaid, as Pending does
	hasOpenStatus    bool  // its status means neither a payment nor a failure
	isExcluded       bool  // by --where
	isNote           bool  // a balance or a disclaimer, unless it names an effect
	fault            error // why a note cannot be read as a row
}

func (r *Row) isBefore(at events.Instant) bool {
	latest := cmp.Or(r.date.latest, r.yearEnd)
	return latest != 0 && latest < at
}

// HasDate reports whether the row's booking date is known.
func (r *Row) HasDate() bool { return r.date.latest != 0 }

// A Layout describes a statement. Only KeyColumn is required.
type Layout struct {
	KeyColumn, AmountColumn, DateColumn string
	CreditColumn                        string
	Where                               []string // COLUMN=VALUE
	Decimal                             string
	// Currency is that of the amounts. Its exponent is 0 if they are in minor units.
	Currency words.Currency
	// PaidStatuses adds to the values of a status column that mean a completed payment.
	PaidStatuses []string
	By           By
	Now          time.Time
}

// A Statement holds the rows of a file.
type Statement struct {
	// KeyColumns is the number of key columns.
	KeyColumns int

	rows                      []*Row
	columns                   []string
	roles                     []role
	status, date              int                // their columns, or -1
	dates                     map[int]dateReader // by column; the booking date is one of them
	keysAndAmounts            []int
	compared                  []int   // the columns in which a payment must be like the rows that agree
	paid                      wordSet // the statuses of a payment
	declaredPaid              wordSet // those that --paid-status names
	hasCredits, hasSignColumn bool
	selectsIncoming           bool
}

// A rowReader holds the indexes of a statement's columns. An absent column has the index -1.
type rowReader struct {
	Layout
	file                                        *table.File
	keys, directions                            []int
	amount, credit, date                        int
	status, currency, direction, kind, refunded int
	captured, dispute                           int
	amounts, credits, refunds                   *table.Amounts
	dates                                       map[int]dateReader
	roles                                       []role
	where                                       selection
	paid, declaredPaid                          wordSet
	allowsEmptyStatus                           bool
}

// ReadStatement reads a statement. It fails at the first row that is incomplete or unreadable, because that
// row could be a return or a second payment. Balances and the notes below the last row are exempt.
func ReadStatement(f *table.File, l Layout) (*Statement, error) {
	r, err := newRowReader(f, l)
	if err != nil {
		return nil, err
	}
	s := &Statement{KeyColumns: len(r.keys), columns: labelColumns(f), roles: r.roles, status: r.status, date: r.date, dates: r.dates,
		paid: r.paid, declaredPaid: r.declaredPaid, hasCredits: r.credit >= 0}
	if s.rows, err = r.readAll(); err != nil {
		return nil, err
	}
	for i := range f.Columns {
		if r.isKeyOrAmount(i) {
			s.keysAndAmounts = append(s.keysAndAmounts, i)
		} else if r.where[i] == nil && (i != r.date || !r.requiresDate()) {
			s.compared = append(s.compared, i)
		}
	}
	s.hasSignColumn = slices.ContainsFunc(s.rows, func(row *Row) bool { return row.flow != 0 && row.flowColumn == r.direction })
	s.selectsIncoming = r.where.selectsIncoming(s.rows)
	return s, nil
}

func (r *rowReader) readAll() (rows []*Row, _ error) {
	var previous, footer *Row
	for cells, err := range r.file.Rows() {
		row := &Row{Line: cells.Line, cells: cells.Cells}
		if err == nil {
			row.isExcluded, row.isNote = r.where.excludes(cells), r.isNote(cells)
			err = r.read(cells, row)
		} else if !errors.Is(err, table.ErrShortRow) {
			return nil, err
		}
		switch {
		case err == nil:
		case row.isExcluded:
			row.status, row.amount = unclear, 0
		case isBalance(cells):
			row.markAsNote(cells, err)
		case r.mayBeFooter(cells, err, previous):
			row.markAsNote(cells, err)
			footer = cmp.Or(footer, row)
		default:
			return nil, err
		}
		if footer != nil && !row.isNote {
			return nil, footer.fault
		}
		rows, previous = append(rows, row), row
	}
	return rows, nil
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
	r := &rowReader{Layout: l, file: f, credit: named(l.CreditColumn), amount: named(l.AmountColumn), date: named(l.DateColumn),
		status: optional(statusColumns...), direction: optional(signColumns...), kind: optional(kindColumns...),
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
	if r.keys, err = f.ColumnList(l.KeyColumn); err != nil {
		return nil, err
	}
	if r.where, err = newSelection(f, l.Where); err != nil {
		return nil, err
	}
	samples := sampleColumns(f)
	if r.status < 0 { // some banks fill such a column only in a row that is not booked
		r.status, r.allowsEmptyStatus = r.findStatus(samples), true
	}
	r.collectPaidStatuses()
	r.findDirections()
	for _, name := range f.Columns {
		r.roles = append(r.roles, roleOf(name))
	}
	if r.credit >= 0 && r.credit == r.amount {
		return nil, f.Errorf(f.HeaderLine, "the column %q cannot hold both the payments and the credits; omit --credit-column", l.CreditColumn)
	}
	if slices.Contains(r.keys, r.amount) || slices.Contains(r.keys, r.credit) {
		return nil, f.Errorf(f.HeaderLine, "the column %q cannot hold both the key and the amount", l.KeyColumn)
	}
	r.dates = map[int]dateReader{}
	if r.date >= 0 {
		r.dates[r.date] = newDateReader(f, r.date, l.Now)
	} else {
		r.findDates(samples)
	}
	if r.amount < 0 {
		return r, nil
	}
	if r.amounts, err = f.Amounts(r.amount, l.Decimal); err == nil && r.refunded >= 0 {
		r.refunds, err = f.Amounts(r.refunded, l.Decimal)
	}
	if err == nil && r.credit >= 0 {
		r.credits, err = f.Amounts(r.credit, l.Decimal)
	}
	return r, err
}

func (r *rowReader) isKeyOrAmount(column int) bool {
	return slices.Contains(r.keys, column) || column == r.amount || column == r.credit || column == r.refunded
}

// requiresDate reports whether a row with an unreadable date proves nothing.
func (r *rowReader) requiresDate() bool { return r.DateColumn != "" || r.By.CanRecur() }

func (r *rowReader) findDirections() {
	for _, name := range slices.Concat(directionColumns, signColumns, looseDirectionColumns) {
		if i, err := r.file.Column(name); err == nil && !slices.Contains(r.directions, i) {
			r.directions = append(r.directions, i)
		}
	}
}

// collectPaidStatuses accepts a status that --where selects, unless it is known to mean something else.
func (r *rowReader) collectPaidStatuses() {
	r.paid, r.declaredPaid = maps.Clone(paidStatuses), wordSet{}
	for status := range r.where[r.status] {
		r.paid[status] = !isUnpaid(status) && !hasReturnStem(status)
	}
	for _, status := range r.PaidStatuses {
		r.paid[normalize(status)], r.declaredPaid[normalize(status)] = true, normalize(status) != ""
	}
}

// word returns a normalized cell, or "" if the statement lacks the column.
func word(cells table.Row, column int) string {
	if column < 0 {
		return ""
	}
	return normalize(cells.Cells[column])
}

func (r *rowReader) read(cells table.Row, row *Row) error {
	for _, column := range r.keys {
		text, err := r.file.Text(cells, column)
		if err != nil {
			return err
		}
		row.keys = append(row.keys, text)
	}
	row.Text, row.mayBeCut = strings.Join(row.keys, " "), r.mayBeCut(cells)
	row.kind = word(cells, r.kind)
	if status, column := r.statusOf(cells); status != booked {
		row.status, row.remark = status, fmt.Sprintf("the row's %s is %q", r.file.Columns[column], cells.Cells[column])
		row.hasOpenStatus = status == unclear && column == r.status
		row.kind += " " + word(cells, r.status)
		if row.hasOpenStatus && !isUnpaid(word(cells, column)) {
			row.remark += "; if that means a completed payment, pass it to --paid-status"
		} else if column == r.amount && r.credit < 0 {
			row.remark += "; if credits have their own column, pass --credit-column"
		}
		if open := new(Row); (row.hasOpenStatus || status == void) && r.readAmounts(cells, open) == nil {
			row.openAmount = open.amount
		}
		r.readLabels(cells, row)
		_ = r.readDate(cells, row) // a row that is not booked may lack its date
		return nil
	}
	if err := r.readAmounts(cells, row); err != nil {
		return err
	}
	if r.readLabels(cells, row); row.isMarked && !strings.ContainsAny(word(cells, r.date), "0123456789") {
		return nil // a pending row may lack its date
	}
	return r.readDate(cells, row)
}

func (r *rowReader) readAmounts(cells table.Row, row *Row) (err error) {
	read := func(column int, amounts *table.Amounts) (n int64) {
		if amounts == nil || err != nil {
			return 0
		}
		if r.credit >= 0 && strings.Trim(cells.Cells[column], "-–") == "" {
			return 0
		}
		n, err = amounts.Minor(cells, r.Currency.Code, r.Currency.Exponent)
		return n
	}
	abs := func(n int64) int64 { return max(n, -n) }
	row.amount, row.credit = read(r.amount, r.amounts), abs(read(r.credit, r.credits))
	if r.hasRefund(cells) {
		row.refunded = abs(read(r.refunded, r.refunds))
	}
	if row.amount != 0 && row.credit != 0 {
		row.status, row.remark, row.amount = unclear, "the row has both a debit and a credit", 0
	}
	return err
}

// readDate fails for an unreadable date only if the user has named the column. Otherwise, a date that
// cannot be read in exactly one way puts the row in doubt, so that it resolves nothing.
func (r *rowReader) readDate(cells table.Row, row *Row) (err error) {
	if r.date < 0 {
		return nil
	}
	row.isDateNamed = r.DateColumn != ""
	if row.date, err = r.dates[r.date].read(cells.Cells[r.date]); err == nil {
		return nil
	}
	if row.isDateNamed {
		return r.file.CellErrorf(cells, r.date, "%v", err)
	}
	row.yearEnd = endOfYear(cells.Cells[r.date])
	if r.requiresDate() && !row.isMarked {
		row.doubt = fmt.Sprintf("the row's %s %v", r.file.Columns[r.date], err)
	}
	return nil
}

// readLabels finds a row's marks and its direction.
func (r *rowReader) readLabels(cells table.Row, row *Row) {
	r.readMarks(row)
	for _, i := range slices.Backward(r.directions) {
		switch mark := word(cells, i); {
		case row.amount < 0 && slices.Contains(looseDirectionColumns, normalize(r.file.Columns[i])): // C can stand for a check
		case inflows[mark]:
			row.flow, row.flowColumn = incoming, i
		case outflows[mark] && !mixedKindColumns[normalize(r.file.Columns[i])]:
			row.flow, row.flowColumn = outgoing, i
		}
	}
}

func (r *rowReader) hasRefund(cells table.Row) bool {
	return strings.ContainsAny(word(cells, r.refunded), "123456789")
}

// statusOf returns a row's status and, unless it is booked, the column that decides it.
func (r *rowReader) statusOf(cells table.Row) (_ status, column int) {
	currency := word(cells, r.currency)
	switch {
	case voidStatuses[word(cells, r.status)] && !r.isPaid(cells):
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
	case r.amount >= 0 && cells.Cells[r.amount] == "" && word(cells, r.credit) == "":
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
	return r.paid[status] || status == "" && r.allowsEmptyStatus
}

// mayBeCut reports whether the file ends in a cell whose beginning could pass for another value, as
// INV-1 does for INV-10.
func (r *rowReader) mayBeCut(cells table.Row) bool {
	if !cells.Unterminated {
		return false
	}
	last := len(cells.Cells) - 1
	if slices.Contains(r.keys, last) {
		return r.By != ByKey
	}
	switch last {
	case r.amount:
		cell := cells.Cells[last]
		separator := strings.LastIndexAny(cell, ".,")
		return separator < 0 || len(cell)-separator-1 != r.Currency.Exponent
	case r.direction:
		return !inflows[word(cells, last)] && !outflows[word(cells, last)]
	case r.status:
		return cells.Cells[last] == ""
	case r.kind, r.refunded, r.captured, r.dispute:
		return true
	case r.date:
		return r.DateColumn != ""
	}
	return false
}
