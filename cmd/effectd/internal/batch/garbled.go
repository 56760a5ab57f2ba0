package batch

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
)

// This file finds the rows that the ledger has under a garbled name (invariant B3). Releases before 0.11.0 read
// every legacy encoding as Windows-1252, and so stored £ukasz for Łukasz.

// formerEncodings are those that a file may have had before somebody saved it as UTF-8.
var formerEncodings = []encoding.Encoding{encoding.Nop, charmap.Windows1250, charmap.Windows1251, charmap.Windows1253, charmap.Windows1254,
	charmap.Windows1255, charmap.Windows1256, charmap.Windows1257, charmap.Windows1258, charmap.Windows874, charmap.ISO8859_2, charmap.ISO8859_3,
	charmap.ISO8859_4, charmap.ISO8859_5, charmap.ISO8859_6, charmap.ISO8859_7, charmap.ISO8859_8, charmap.ISO8859_10, charmap.ISO8859_13,
	charmap.ISO8859_14, charmap.ISO8859_15, charmap.ISO8859_16, charmap.KOI8R, charmap.KOI8U, charmap.Macintosh, charmap.MacintoshCyrillic,
	charmap.CodePage437, charmap.CodePage850, charmap.CodePage852, charmap.CodePage866, japanese.ShiftJIS, japanese.EUCJP, korean.EUCKR,
	simplifiedchinese.GB18030, traditionalchinese.Big5}

func isASCII(text string) bool { return utf8.RuneCountInString(text) == len(text) }

// garble returns the other texts that Windows-1252 makes of text. It applies escape to what replaces non-ASCII characters.
func garble(text string, escape func(string) string) (all []string) {
	runs := notASCII.FindAllStringIndex(text, -1)
	for _, former := range formerEncodings {
		var garbled strings.Builder
		end, encoder := 0, former.NewEncoder()
		var err error
		for _, run := range runs {
			var saved string
			if saved, err = encoder.String(text[run[0]:run[1]]); err != nil {
				break
			}
			read, _ := charmap.Windows1252.NewDecoder().String(saved) // a character map never fails
			garbled.WriteString(text[end:run[0]] + escape(read))
			end = run[1]
		}
		if s := garbled.String() + text[end:]; err == nil && s != text && !slices.Contains(all, s) {
			all = append(all, s)
		}
	}
	return all
}

// garbledSteps returns the names that Windows-1252 gives a step.
func garbledSteps(step string) []string {
	if isASCII(step) {
		return nil
	}
	return garble(step, strings.Clone)
}

// garbledKeys returns the business keys that Windows-1252 gives a row.
func (t *terms) garbledKeys(r *row) (keys []string) {
	if isASCII(r.key) {
		return nil
	}
	// The second byte of a character can be a backslash.
	for _, text := range garble(string(r.payload), func(s string) string { return strings.ReplaceAll(s, `\`, `\\`) }) {
		payload, err := operation.ParsePayload([]byte(text))
		if err != nil {
			continue
		}
		if key, err := t.keyed.BusinessKey(payload); err == nil && key != r.key {
			keys = append(keys, key)
		}
	}
	return keys
}

// garblings matches the ledger's steps with the garbled names and keys of the rows.
type garblings struct {
	plan *Plan
	// byStep and byKey are built for the first step that needs them, because most ledgers have none.
	byStep, byKey map[string][]*row
	found         map[*row]*attempt
}

func (g *garblings) indexSteps() {
	p := g.plan
	g.byStep = map[string][]*row{}
	byLine := map[int]string{}
	if p.file.IsRecoded() { // encoding a step again does not restore its padding, or a character with two codes
		for cells := range p.file.AsWindows1252().Rows() { //nolint:errcheck // the plan's first pass over the rows reports their errors
			byLine[cells.Line], _ = p.readStep(cells)
		}
	}
	for _, r := range p.rows {
		for _, step := range append(garbledSteps(r.step), byLine[r.line]) {
			if name := withoutHardSpaces(step); name != "" && step != r.step {
				g.byStep[name] = append(g.byStep[name], r)
			}
		}
	}
}

// withoutHardSpaces hides the byte A0, which Windows-1252 reads as a space, and a table then trims from a cell.
func withoutHardSpaces(step string) string { return strings.ReplaceAll(step, "\u00a0", "") }

func (g *garblings) indexKeys() {
	g.byKey = map[string][]*row{}
	for _, r := range g.plan.rows {
		for _, key := range g.plan.terms.garbledKeys(r) {
			g.byKey[key] = append(g.byKey[key], r)
		}
	}
}

// add compares an attempt with the rows, at any cost. It keeps the step that is most likely to be paid.
func (g *garblings) add(a *attempt) {
	var rows []*row
	if !isASCII(a.step) || g.plan.file.IsRecoded() {
		if g.byStep == nil {
			g.indexSteps()
		}
		rows = g.byStep[withoutHardSpaces(a.step)]
	}
	if !isASCII(a.key) && a.isOrMayBePaid() {
		if g.byKey == nil {
			g.indexKeys()
		}
		rows = slices.Concat(rows, g.byKey[a.key])
	}
	for _, r := range rows {
		isOwn := a.step == r.step && a.run == *g.plan.options.Request.RunID
		if known := g.found[r]; !isOwn && (known == nil || !known.mayHappen() || known.hasLaterAttempt) {
			g.found[r] = a
		}
	}
}

// describe returns why a row may repeat another step, or "". It also returns that step.
func (g *garblings) describe(r *row) (doubt string, other *attempt) {
	a := g.found[r]
	if a == nil || r.replaces && !a.rulesOutReplacement(r) {
		return "", nil
	}
	return fmt.Sprintf("seems to be the existing step %q in %s, which was read in the wrong encoding, and %s",
		a.step, a.describePlace(), predicateOf(a.fate)), a
}

// checkCharacters refuses a cell that has lost a character before effectd read the file.
func (p *Plan) checkCharacters(cells table.Row) error {
	for column, cell := range cells.Cells {
		if strings.ContainsRune(cell, utf8.RuneError) && (slices.Contains(p.stepColumns, column) || p.fieldAt(column) != nil) {
			return p.file.CellErrorf(cells, column, "has U+FFFD in place of a character that an earlier conversion has lost; correct the cell, "+
				"or export the table again in UTF-8")
		}
	}
	return nil
}

// noteSample quotes the first cell that --encoding has decided, because only a person can tell a wrong encoding.
func (p *Plan) noteSample(cells table.Row) {
	if !p.file.IsRecoded() || p.Summary.Sample != "" {
		return
	}
	if i := slices.IndexFunc(cells.Cells, func(cell string) bool { return !isASCII(cell) }); i >= 0 {
		p.Summary.Sample = fmt.Sprintf("line %d reads %.80q; if that is garbled, correct --encoding", cells.Line, cells.Cells[i])
	}
}
