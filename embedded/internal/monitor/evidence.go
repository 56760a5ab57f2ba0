package monitor

func (v *View) evidenceFindings(r Reader) (all []Finding) { return nil }
