// Package miniotest configures the MinIO server that .ci/services installs.
package miniotest

// The server's root credentials.
const (
	AccessKey = "minio-test-user"
	SecretKey = "minio-test-password"
)

// ServerEnv returns the settings of a server that contacts no other host.
func ServerEnv() []string {
	return []string{"MINIO_ROOT_USER=" + AccessKey, "MINIO_ROOT_PASSWORD=" + SecretKey,
		"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off",
		"MINIO_CI_CD=1"} // allows a small, shared disk
}

// ClientEnv returns the variables with which effectd uses the server at url, and no other source of
// credentials.
func ClientEnv(url string) []string {
	return []string{"AWS_EC2_METADATA_DISABLED=true", "AWS_ENDPOINT_URL=" + url,
		"AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey}
}
