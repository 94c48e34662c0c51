package awsconf

import (
	"os/user"
	"testing"

	"github.com/highwater/highwater/internal/objstore/awsconf/awstest"
)

func TestJavaOptions(t *testing.T) {
	f := func(variables, want string) {
		t.Helper()
		check(t, variables, "[b]\n"+keys("config"), "[b]\n"+keys("b")+"[c]\n"+keys("c"), want)
	}
	const pair = "-Daws.accessKeyId=option -Daws.secretAccessKey=hidden "
	f(withKeys+withPod+pair, "option")
	f(withKeys+"-Daws.profile=b", "environment")
	f("PROFILE=c -Daws.profile=b", "b")
	f("-Daws.profile=b -Daws.profile=c", "c")
	f("PROFILE=b -Daws.sharedCredentialsFile=$HOME/.aws/config", "config")
	f(withPod+"-Daws.roleArn=r", "r<pod")
	f("-Daws.roleArn=r -Daws.webIdentityTokenFile=$HOME/token", "r<pod")
	f("-Daws.containerCredentialsFullUri=$URL/container -Daws.containerAuthorizationToken=a", "containera")
	f("-Daws.containerServiceEndpoint=$URL -Daws.containerCredentialsPath=/container", "container")
	f("EC2_METADATA_SERVICE_ENDPOINT=:: -Daws.ec2MetadataServiceEndpoint=$URL -Daws.maxAttempts=1", "instance")

	f(withKeys+"-Daws.accessKeyId=option", "!-Daws.secretAccessKey is not")
	f("-Daws.profile=d", `!-Daws.profile names the profile "d"`)
	f("-Daws.configFile=$HOME/none", "!-Daws.configFile names")
	f("-Daws.roleArn=r", "!-Daws.roleArn is set, but")
	f("-Daws.disableEc2Metadata=true", "!-Daws.disableEc2Metadata is true")
	f("-Daws.ec2MetadataServiceEndpointMode=6", "!must be IPv4 or IPv6")
	check(t, "PROFILE=b", "[profile b]\nrole_arn = r\ncredential_source = Environment", "", "!not configured")
}

func TestOptionsThatAreNotRead(t *testing.T) {
	f := func(name, text, want string) {
		t.Run(name, func(t *testing.T) {
			m := awstest.New(t)
			m.Write(".aws/credentials", "[b]\n"+keys("b")+"[b ro]\n"+keys("ro"))
			m.Write("quoted", "# it's here\n\"-Daws.profile=b ro\" # isn't it")
			m.Write("aws", "-Daws.secretAccessKey=hidden")
			m.Write("other", "-Xmx1g # -Daws.profile=b\n#-Daws.profile=b\n-Daws.java.v1.disableDeprecationAnnouncement=true -Daws.profiles=b")
			t.Chdir(m.Home)
			t.Setenv(name, text)
			expect(t, newChain(), want)
		})
	}
	f("JAVA_TOOL_OPTIONS", `"-Daws.profile=b"`, "b")
	f("JAVA_TOOL_OPTIONS", `-Daws.profile="b ro"`, "ro")
	f("JDK_JAVA_OPTIONS", `'-Daws.profile=b ro' -Da="x -Daws.profile=b"`, "ro")
	f("KAFKA_OPTS", `-Daws.profile="b"`, "b")
	f("KAFKA_OPTS", `-Daws.profile="b ro"`, "!-Daws.profile names the profile") // the scripts split it
	f("KAFKA_OPTS", "@quoted", "!options in quoted are not read")
	f("EXTRA_ARGS", "-Daws.profile=b", "b")
	f("KAFKA_HEAP_OPTS", "-Xmx1g -Daws.profile=b", "!-Daws.profile in KAFKA_HEAP_OPTS is not read")
	f("_JAVA_OPTIONS", "-Daws.secretAccessKey=hidden", "!move it to KAFKA_OPTS")
	f("JDK_JAVA_OPTIONS", "@aws", "!options in aws are not read")
	f("KAFKA_OPTS", "-XX:VMOptionsFile=aws", "!options in aws are not read")
	f("KAFKA_OPTS", "@.aws", "!may name credentials")
	f("KAFKA_OPTS", "@other @none", "instance")
}

func TestWithoutHOME(t *testing.T) {
	m := awstest.New(t)
	m.Write(".aws/credentials", "[default]\n"+keys("user"))
	t.Setenv("HOME", "")
	if u, err := user.Current(); err == nil && home() != u.HomeDir { // reads no file there
		t.Errorf("got %q, want %q", home(), u.HomeDir)
	}
	m.Set("-Duser.home=$HOME")
	expect(t, newChain(), "user")
}
