package match

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file finds the cells that may mean an old date (invariant T5). Such a cell only prevents a settlement, so a
// guess is enough.

// maxInvoiceAge is how much older than its payment a date in a row's text usually is.
const maxInvoiceAge = 90 * 24 * time.Hour

var (
	dateInText = regexp.MustCompile(`\b(\d{4}[-./]\d\d?[-./]\d\d?|\d\d?[-./]\d\d?[-./]\d{4}|\d\d? \pL{3,9} \d{4}|\pL{3,9} \d\d?, \d{4})\b`)
	// serialDate matches a spreadsheet's number of days, from 2001 to 2036.
	serialDate = regexp.MustCompile(`^(3[7-9]|4\d)\d{3}([.,]\d+)?$`)
	periodName = regexp.MustCompile(`(?i)p[eé]riod|zeitraum|quart|week|month|monat|year|jahr`)
	// datePartNames match the columns of a date's year, month and day.
	datePartNames = []*regexp.Regexp{regexp.MustCompile(`\b(year|yyyy|yy|yr|jahr|jaar|année|año|anno|ano|rok)\b|^[年년]$`),
		regexp.MustCompile(`\b(month|mm|monat|maand|mois|mes|mese)\b|^[月월]$`), regexp.MustCompile(`\b(day|dd|tag|dag|jour|día|dia|giorno)\b|^[日일]$`)}
	// looseLayouts are grouped by the months and days that they span.
	looseLayouts = []struct {
		months, days int
		layouts      []string
	}{
		{0, 1, append([]string{"02012006", "01022006", "2006 Jan 2", "2006 January 2"}, dateLayouts...)},
		{1, 0, []string{"2006-1", "2006/1", "2006.1", "2006 1", "200601", "1/2006", "1.2006", "1-2006", "Jan 2006", "January 2006", "2006 Jan",
			"2006 January", "Jan-2006", "Jan-06", "2006年1月"}},
		{12, 0, []string{"2006"}},
	}
)

// findOldDate returns a column, other than that of the booking date, whose date is too old for the effect, or -1.
// A file without booking dates is searched in every cell.
func (s *Statement) findOldDate(e *Entry, row *Row) int {
	isOld := func(end time.Time, age time.Duration) bool { return !end.IsZero() && end.Add(age).Before(e.At.Time()) }
	if year, text := s.joinDateParts(row); !row.HasDate() && isOld(latestMeaning(text), maxBookingDelay) {
		return year
	}
	for i, cell := range row.cells {
		if reader, isDate := s.dates[i]; isDate {
			date, err := reader.read(cell)
			if err == nil && date.latest.Add(maxBookingDelay) < e.At || err != nil && isOld(s.guessDate(i, cell), maxBookingDelay) {
				return i
			}
		}
		if len(s.dates) > 0 {
			continue
		}
		age := maxBookingDelay
		if otherDate.MatchString(s.columns[i]) || periodName.MatchString(s.columns[i]) {
			age = maxInvoiceAge
		}
		if isOld(s.guessDate(i, cell), age) {
			return i
		}
		for _, text := range append(dateInText.FindAllString(cell, -1), cell) {
			if day, _ := latestReading(text); isOld(day, maxInvoiceAge) && !strings.Contains(e.Key, text) {
				return i
			}
		}
	}
	return -1
}

// guessDate returns the last time that a cell can mean, or zero in a column of amounts, names or identifiers.
func (s *Statement) guessDate(column int, cell string) time.Time {
	name := s.columns[column]
	isNamed := isDateName(name) || periodName.MatchString(name) && !numberName.MatchString(name) && !amountName.MatchString(name)
	if slices.Contains(s.keysAndAmounts, column) || !isNamed && (isNumberName(name) || otherDate.MatchString(name)) {
		return time.Time{}
	}
	end := latestMeaning(cell)
	if yearEnd := endOfYear(cell); end.IsZero() && isNamed && yearEnd != 0 {
		return yearEnd.Time()
	}
	return end
}

// latestMeaning reads a text as a day, a month or a year in any form, and returns its latest end, or zero.
func latestMeaning(text string) (latest time.Time) {
	if serialDate.MatchString(text) {
		days, _ := strconv.Atoi(text[:5])
		return time.Date(1899, 12, 30+days+1, 0, 0, 0, 0, time.UTC)
	}
	text = dayOf(text)
	for _, group := range looseLayouts {
		for _, layout := range group.layouts {
			start, err := time.Parse(layout, text)
			if end := start.AddDate(0, group.months, group.days); err == nil && start.Year() >= 2000 && start.Year() < 2100 && end.After(latest) {
				latest = end
			}
		}
	}
	return latest
}

// joinDateParts returns the column of the year, and a text such as "2019 3 4", which is empty without that column.
func (s *Statement) joinDateParts(row *Row) (year int, _ string) {
	var parts []string
	for _, part := range datePartNames {
		i := slices.IndexFunc(s.columns, func(name string) bool { return part.MatchString(plain(name)) && !otherDate.MatchString(name) })
		if i < 0 || row.cells[i] == "" {
			break
		}
		parts = append(parts, row.cells[i])
		if len(parts) == 1 {
			year = i
		}
	}
	if len(parts) > 0 && len(parts[0]) == 2 {
		parts[0] = "20" + parts[0]
	}
	return year, strings.Join(parts, " ")
}
