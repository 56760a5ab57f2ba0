package doctor

import (
	"encoding/json/v2"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// diagnoseAll returns a running node's findings, and then the dates that it does not warn about yet.
// [checkTLS] has the date of the served certificate.
func (doc *Doctor) diagnoseAll(f findings, tenants []tenant) []Diagnosis {
	hasSeveralTenants := len(tenants) > 1
	found := f.diagnose(tenants)
	for _, e := range f.Ends {
		if e.Kind != "certificate" && !doc.isAnnounced(e) {
			found = append(found, newOKDiagnosis("ends", nameTenant(e.Message, e.Tenant, hasSeveralTenants)))
		}
	}
	return doc.nameUsers(found)
}

func (doc *Doctor) isAnnounced(e wire.End) bool {
	return e.WarnsFrom != 0 && e.WarnsFrom <= events.InstantOf(doc.Now())
}

func nameTenant(line string, of events.Tenant, hasSeveralTenants bool) string {
	if hasSeveralTenants && of == home.DefaultTenant { // the node names every other tenant
		return "in tenant " + string(of) + ", " + line
	}
	return line
}

// checkSavedEnds lists the dates that a stopped node last recorded. It omits those for space, because a
// stopped node's stores do not grow.
func (doc *Doctor) checkSavedEnds(h *home.Home) (found []Diagnosis) {
	var saved findings
	text, err := os.ReadFile(filepath.Join(h.Dir(), "ends.json"))
	if err != nil || json.Unmarshal(text, &saved) != nil {
		return nil
	}
	hasSeveralTenants := len(doc.listTenants(h)) > 1
	for _, e := range saved.Ends {
		if e.Kind == "certificate" || e.Estimated {
			continue
		}
		d := newOKDiagnosis("ends", nameTenant(e.Message, e.Tenant, hasSeveralTenants)+" (as of the node's last run)")
		if doc.isAnnounced(e) {
			d.Verdict = Warning
			d.setNext("for the remedy, start the node, and run ", hint.New("doctor", ""), " again")
		}
		found = append(found, d)
	}
	return doc.nameUsers(found)
}
