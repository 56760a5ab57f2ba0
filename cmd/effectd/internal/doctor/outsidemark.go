package doctor

import (
	"errors"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
)

// checkOutsideMark reports the mark that reveals an older copy in the data directory's place.
func checkOutsideMark(h *home.Home, cfg home.Config) []Diagnosis {
	const check = "mark"
	undetected := ", so an older copy that is put in the data directory's place may be trusted, and send effects again"
	switch {
	case h.Elsewhere():
		undetected = ", so a rollback of the log together with every node's data directory may go unnoticed"
	case cfg.Backup != "":
		undetected += ", unless the backup is newer than that copy"
	}
	path, err := trust.CheckOutsideMark(&site.Directory{Home: h, Config: cfg})
	switch {
	case err == nil && path == "":
		return nil
	case err == nil:
		return []Diagnosis{newOKDiagnosis(check, path+" records how far the log has reached; never restore it with the data directory")}
	case errors.Is(err, trust.ErrNoOutsideMark):
		return []Diagnosis{newOKDiagnosis(check, err.Error()+", and creates "+path+" when it next writes")}
	case path == "":
		return []Diagnosis{newWarningDiagnosis(check, err.Error()+undetected, "let the node's user write there, or restart the node with "+
			site.MarksEnv+" set to a directory that is never restored with the data directory")}
	}
	return []Diagnosis{newWarningDiagnosis(check, "the mark cannot be read: "+err.Error()+undetected, "a node that writes replaces the file")}
}
