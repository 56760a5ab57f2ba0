package spelling

import (
	"slices"
	"strings"
)

// legalForms are written in lower case, without accents, spaces or punctuation.
var legalForms = func() map[string]bool {
	forms := map[string]bool{}
	for form := range strings.FieldsSeq(`
		co coltd company corp corporation inc incorporated limited llc lllp llp lp ltd pc plc pllc cic dac ulc pte pty pvt private sdn bhd
		ag eg egbr ek ekfm eu ev gbr gesmbh ggmbh gmbh haftungsbeschrankt haftungsbeschraenkt kg kgaa mbb mbh og ohg partg se ug
		cie eirl eurl sa sarl sas sasu sca sci scs selarl snc sprl bv bvba cv cvba nv vof vzw asbl
		eireli lda ltda sab sadecv sagl sapi sau sderl sderldecv sl sll slu spa srl srls
		ab aps as asa ehf hb hf is kb ks ky ou oy oyj ps sia uab
		bt dd doo kft nyrt sp spj spk spzoo spolsro sro zrt sti kk ао зао оао ооо пао тов ooo`) {
		forms[form] = true
	}
	return forms
}()

// maxFormWords is the number of words in S. de R.L. de C.V.
const maxFormWords = 7

// withoutLegalForm removes the legal forms at the end, as in GmbH & Co. KG, and the words for &. It
// keeps the first word.
func withoutLegalForm(words []word) []word {
	for start := findLegalForm(words); start > 0; start = findLegalForm(words) {
		words = words[:start]
	}
	if !slices.ContainsFunc(words[1:], word.isAmpersand) {
		return words
	}
	return append(words[:1:1], slices.DeleteFunc(slices.Clone(words[1:]), word.isAmpersand)...)
}

func (w word) isAmpersand() bool { return w.text == "and" || w.text == "und" || w.text == "et" }

// findLegalForm returns the index at which the longest trailing legal form begins, or 0.
func findLegalForm(words []word) (start int) {
	form := ""
	for i := len(words) - 1; i >= max(1, len(words)-maxFormWords) && !words[i].isNumber; i-- {
		form = words[i].text + form
		if (legalForms[form] || word{text: form}.isAmpersand()) && isSetApart(words[i-1], words[i]) {
			start = i
		}
	}
	return start
}

// isSetApart is false for the end of a domain, as in acme.se, and of a number, as in INV-1-AB.
func isSetApart(previous, w word) bool {
	return strings.Contains(w.gap, " ") || !previous.isNumber && w.gap != "."
}
