package match

import "github.com/effectd/effectd/aggregate/spelling"

// A Respelling is a pair of effects that may have paid one invoice under two spellings (invariant T9).
type Respelling struct {
	First, Second *Entry
	// Names has their steps, or their business keys if only those are alike.
	Names [2]string
}

// findRespellings pairs each effect with the oldest one that it resembles.
func (r *Result) findRespellings(entries []*Entry) {
	type likeness struct {
		fingerprint, cost string
		isKey             bool
	}
	oldest, template := map[likeness]*Entry{}, spelling.ParseTemplate(r.KeyTemplate)
	find := func(e *Entry, splits [][]string, isKey bool) (other *Entry) {
		for _, f := range spelling.Fingerprints(splits...) {
			l := likeness{f, e.maxCost, isKey}
			switch known := oldest[l]; {
			case known == nil:
				oldest[l] = e
			case known.Step == e.Step, isKey && known.businessKey == e.businessKey:
			case r.isInPeriod(e.At), r.isInPeriod(known.At):
				other = known
			}
		}
		return other
	}
	r.respelled = map[*Entry]*Entry{}
	counts := map[string]int{} // by cost
	for _, e := range entries {
		counts[e.maxCost]++
	}
	for _, e := range entries {
		if counts[e.maxCost] < 2 || e.standing == notPerformed || e.standing == reversed || e.isForeign {
			continue
		}
		byName, byKey := find(e, spelling.SplitName(e.Step, r.KeyColumns), false), find(e, template.Split(e.businessKey), true)
		switch {
		case byName != nil:
			r.addRespelling(byName, e, byName.Step, e.Step)
		case byKey != nil:
			r.addRespelling(byKey, e, byKey.businessKey, e.businessKey)
		}
	}
}

func (r *Result) addRespelling(first, second *Entry, a, b string) {
	r.Respellings = append(r.Respellings, Respelling{first, second, [2]string{a, b}})
	r.respelled[first], r.respelled[second] = second, first
}
