package events

// Archived records that the entries First to Last are stored in a verified segment of the archive,
// so that they may leave the stream. Since log format 3.
type Archived struct {
	// Dir is the archive's directory on the node that wrote the segment. Readers use it unless they
	// are configured with another path.
	Dir        string `json:"dir"`
	First      uint64 `json:"first"`
	Last       uint64 `json:"last"`
	LastSHA256 Digest `json:"last_sha256"` // digest of entry Last
	// ManifestSHA256 is the digest of the segment's manifest, which commits to the segment and to
	// all earlier manifests.
	ManifestSHA256 Digest `json:"manifest_sha256"`
}

// Type implements [Data].
func (Archived) Type() Type { return TypeArchived }

func (Archived) isData() {}
