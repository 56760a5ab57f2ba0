package doctor

import "github.com/effectd/effectd/embedded/offline"

// describeServerVersion reports the faults of an outdated external server.
func describeServerVersion(report offline.ServerReport) (found []Diagnosis) {
	if report.Compression != nil {
		found = append(found, newFaultDiagnosis("compression", report.Compression.Error(), ""))
	}
	if report.Outdated != nil {
		found = append(found, newWarningDiagnosis("servers", report.Outdated.Error(), "upgrade every NATS server, one at a time"))
	}
	return found
}
