package wire

import "github.com/effectd/effectd/events"

// The verbs of the archive (SPEC 16).
const (
	// ArchiveRun moves old entries from the stream to the archive. It needs log format 3.
	ArchiveRun Verb = "archive.run"
	// ArchiveStatus describes the archive.
	ArchiveStatus Verb = "archive.status"
)

// ArchiveRunRequest archives entries now.
type ArchiveRunRequest struct {
	// KeepMS is the age below which entries stay in the stream (default: archive.keep).
	KeepMS *int64 `json:"keep_ms,omitzero"`
}

// MaxKeepMS is the largest [ArchiveRunRequest.KeepMS], a hundred years.
const MaxKeepMS = 100 * 365 * 24 * 3600 * 1000

func (r *ArchiveRunRequest) check() *Error {
	if r.KeepMS != nil && (*r.KeepMS < 0 || *r.KeepMS > MaxKeepMS) {
		return FieldError(InvalidRequest, "keep_ms", "must be between 0 and 100 years")
	}
	return nil
}

// Archive is the reply of archive.status and archive.run.
type Archive struct {
	// Enabled reports that the node has an archive setting, and that the stream allows purges.
	Enabled bool   `json:"enabled"`
	Dir     string `json:"dir,omitzero"`
	KeepMS  int64  `json:"keep_ms"`
	// Reason explains why nothing is being removed from the stream, or names a damaged segment.
	Reason   string `json:"reason,omitzero"`
	Segments int64  `json:"segments"`
	Bytes    int64  `json:"bytes"`    // size of the segments and their manifests
	Archived uint64 `json:"archived"` // the last archived entry, or 0
	// FirstSeq, LastSeq and StreamBytes describe the entries that are in the stream.
	FirstSeq    uint64 `json:"first_seq"`
	LastSeq     uint64 `json:"last_seq"`
	StreamBytes int64  `json:"stream_bytes"`
	// Removed is the number of entries that this run removed from the stream.
	Removed uint64 `json:"removed,omitzero"`
	// More reports that the run stopped at its time limit, and should be requested again.
	More     bool            `json:"more,omitzero"`
	Position events.Position `json:"position"`
}
