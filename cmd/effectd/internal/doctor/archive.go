package doctor

import (
	"context"

	"github.com/effectd/effectd/events/client"
)

// checkArchive reports a damaged file of the archive, which the status may not show yet. The status
// has every other reason why archiving has stopped.
func checkArchive(ctx context.Context, l *client.Client) []Diagnosis {
	s, err := l.ArchiveStatus(ctx)
	if err != nil || !s.Damaged {
		return nil
	}
	return []Diagnosis{diagnoseArchiveDamage(s.Reason)}
}

func diagnoseArchiveDamage(reason string) Diagnosis {
	return newFaultDiagnosis("archive", reason, `see "Back it up, and repair it" in docs/operations/capacity.md`)
}

// checkObjectStore is the advice for an archive that cannot be read, and is not known to be damaged.
const checkObjectStore = "check that the archive's object store is reachable, and allows reading its objects"
