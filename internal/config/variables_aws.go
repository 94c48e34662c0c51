package config

import (
	"regexp"
	"slices"
	"strings"
)

// awsProperties has the system properties of AWS's Java client that a node reads, each after the
// variable that it overrides.
var awsProperties = [][2]string{
	{"AWS_ACCESS_KEY_ID", "aws.accessKeyId"},
	{"AWS_SECRET_ACCESS_KEY", "aws.secretAccessKey"},
	{"AWS_SESSION_TOKEN", "aws.sessionToken"},
	{"AWS_WEB_IDENTITY_TOKEN_FILE", "aws.webIdentityTokenFile"},
	{"AWS_ROLE_ARN", "aws.roleArn"},
	{"AWS_ROLE_SESSION_NAME", "aws.roleSessionName"},
	{"AWS_PROFILE", "aws.profile"},
	{"AWS_CONFIG_FILE", "aws.configFile"},
	{"AWS_SHARED_CREDENTIALS_FILE", "aws.sharedCredentialsFile"},
	{"AWS_CONTAINER_SERVICE_ENDPOINT", "aws.containerServiceEndpoint"},
	{"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "aws.containerCredentialsPath"},
	{"AWS_CONTAINER_CREDENTIALS_FULL_URI", "aws.containerCredentialsFullUri"},
	{"AWS_CONTAINER_AUTHORIZATION_TOKEN", "aws.containerAuthorizationToken"},
	{"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "aws.containerAuthorizationTokenFile"},
	{"AWS_EC2_METADATA_DISABLED", "aws.disableEc2Metadata"},
	{"AWS_EC2_METADATA_SERVICE_ENDPOINT", "aws.ec2MetadataServiceEndpoint"},
	{"AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "aws.ec2MetadataServiceEndpointMode"},
	{"AWS_REGION", "aws.region"},
	{"AWS_ENDPOINT_URL", "aws.endpointUrl"},
	{"AWS_ENDPOINT_URL_S3", "aws.endpointUrlS3"},
	{"AWS_ENDPOINT_URL_STS", "aws.endpointUrlSts"},
	{"AWS_ENDPOINT_URL_SSO", "aws.endpointUrlSso"},
	{"AWS_ENDPOINT_URL_SSO_OIDC", "aws.endpointUrlSsoOidc"},
}

// AWSProperty returns the system property that overrides one of AWS's variables, or "".
func AWSProperty(variable string) string {
	for _, p := range awsProperties {
		if p[0] == variable {
			return p[1]
		}
	}
	return ""
}

func isAWSProperty(property string) bool {
	return slices.ContainsFunc(awsProperties, func(p [2]string) bool { return p[1] == property })
}

// MisplacedAWSOption returns an option for AWS that Java would read and JavaOption doesn't, with
// its variable and without its value. It returns "" if there is none.
func MisplacedAWSOption(getenv func(string) string) string {
	for _, name := range unreadVariables {
		for _, p := range awsProperties {
			if v := optionIn(getenv, p[1], name); v != "" && v != JavaOption(getenv, p[1]) {
				return Variable{Name: name, Option: "-D" + p[1]}.String()
			}
		}
	}
	return ""
}

// JavaOptionFiles returns the files from which Java would read more options.
func JavaOptionFiles(getenv func(string) string) (files []string) {
	for _, name := range slices.Concat(readVariables, unreadVariables) {
		for _, word := range javaWords(name, getenv(name)) {
			for _, prefix := range []string{"@", "-XX:VMOptionsFile="} {
				if file, ok := strings.CutPrefix(strings.Trim(word, `"'`), prefix); ok {
					files = append(files, strings.Trim(file, `"'`))
				}
			}
		}
	}
	return files
}

// HasAWSOption reports whether the text of a file of Java options sets one of awsProperties.
func HasAWSOption(text string) bool {
	commentOrWord := regexp.MustCompile(`#.*|` + javaWord.String())
	return slices.ContainsFunc(commentOrWord.FindAllString(text, -1), func(word string) bool {
		option, _, _ := strings.Cut(javaQuotes.ReplaceAllString(word, "$1$2"), "=")
		property, ok := strings.CutPrefix(strings.TrimLeft(option, `"'`), "-D")
		return ok && isAWSProperty(property)
	})
}
