package match

import (
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
)

var (
	// dateColumns are in order of preference.
	dateColumns = []string{"booking date", "posting date", "buchungstag", "buchungsdatum", "transaction date", "payment date", "date", "datum",
		"created date (utc)", "created (utc)", "created utc", "created", "created at", "timestamp", "value date", "wertstellung"}
	anyDateName = regexp.MustCompile(`(?i)date|d[aá]tum|\bdat[ao]\b|fecha|time|created|posted|posting$|booked|completed|\bdt\b|[ _](at|on)$|day$|[dt]ag$|` +
		`buchung$|valuta|päivä|pvm|tarih|nap$|дата|ημερομηνία|תאריך|تاريخ|tanggal|ngày|วันที่|日|时间|時間|일자|일시|날짜`)
	// otherDate matches the columns whose dates do not tell when a payment was made.
	otherDate = regexp.MustCompile(`(?i)invoice|order|due|birth|geburt|expir|period|statement|mandat|customer|account|rechnung|fällig|factu|fattura|` +
		`export|download|generated|printed|échéance|vencimiento|scadenza|splatnost`)
	numberName = regexp.MustCompile(`(?i)(\b|_)(id|no|nr|by|ref|vs|ss|acct|a/c|zip|plz|postal)(\b|_)|(?-i:[a-z]I[dD]$)|num|code|phone|addr|symbol`)

	// dateShape also matches the dates that no layout reads, such as 17 févr. 2026.
	dateShape = regexp.MustCompile(`^(\pL{2,10}\.?,? )?(\d{1,4}(\.?[-./ ]\d\d?\.?[-./ ]|[-./ ]*\pL[\pL. ]{2,16}[-./, ]*)(\d\d){1,2}|\d\d?,? \d{4})` +
		`(\.| ?\pL\.)?(,? ?[ T_-]\d\d?[:.h]\d.*)?$|^\d{2,4}[年년]`)
	// dateDigits matches a day without separators, and a Unix time since 2011.
	dateDigits = regexp.MustCompile(`^((20)?[0-3]\d[01]\d[0-3]\d(\d{6})?|[0-3]\d[0-3]\d20\d\d|1[3-9]\d{8}(\d{3})?)$`)
	onlyTime   = regexp.MustCompile(`^\d\d?:\d\d`)
)

// maxSamples is the number of cells by which a column is judged.
const maxSamples = 100

// sampleColumns returns the first cells of each column that are not empty.
func sampleColumns(f *table.File) [][]string {
	samples := make([][]string, len(f.Columns))
	for row, err := range f.Rows() {
		for i, cell := range row.Cells {
			if err == nil && cell != "" && len(samples[i]) < maxSamples {
				samples[i] = append(samples[i], cell)
			}
		}
	}
	return samples
}

// findDates selects the columns that may date a payment, by their names or their values. The booking date is
// the one with a known name, or else the most readable.
func (r *rowReader) findDates(samples [][]string) {
	for _, name := range dateColumns {
		if i, err := r.file.Column(name); err == nil && !slices.Contains(r.keys, i) && r.date < 0 {
			r.date = i
		}
	}
	isKnown, most := r.date >= 0, -1
	for i, name := range r.file.Columns {
		if i != r.date && (r.isKeyOrAmount(i) || !holdsDates(name, samples[i])) {
			continue
		}
		reader := newDateReader(r.file, i, r.Now)
		r.dates[i] = reader
		readable := count(samples[i], func(cell string) bool { _, err := reader.read(cell); return err == nil })
		if !isKnown && readable > most {
			r.date, most = i, readable
		}
	}
}

// holdsDates disregards the cells without a digit, because a pending row can have a word in place of its date.
func holdsDates(name string, cells []string) bool {
	if otherDate.MatchString(name) && !strings.Contains(strings.ToLower(name), "accounting") {
		return false
	}
	isNumber, isNamed := isNumberName(name), isDateName(name)
	dates := count(cells, func(cell string) bool {
		switch {
		case looksLikeDate(cell):
			return true
		case onlyTime.MatchString(cell):
			return false
		case isNamed && (count([]rune(cell), isDigit) >= 5 || dateOrTime.MatchString(cell)):
			return true
		}
		return (isNamed || !isNumber) && (dateShape.MatchString(cell) || dateDigits.MatchString(cell))
	})
	return dates > 0 && 2*dates >= count(cells, func(cell string) bool { return strings.ContainsFunc(cell, isDigit) })
}

func isDateName(name string) bool {
	return anyDateName.MatchString(name) && !numberName.MatchString(name)
}

func isNumberName(name string) bool {
	return numberName.MatchString(name) || amountName.MatchString(name) || isDetail(name)
}

func isDigit(r rune) bool { return r >= '0' && r <= '9' }

func count[T any](all []T, isWanted func(T) bool) (n int) {
	for _, x := range all {
		if isWanted(x) {
			n++
		}
	}
	return n
}
