# Stands in for the hosts of docs/start/production.md. Each is a directory below $HOSTS, named
# after its loopback address. There are no users, packages or services.

# ssh runs a command in the host's directory. The test has made the page's paths relative.
ssh() (
  if [ "$1" = -n ]; then shift; fi
  cd "$HOSTS/$1"
  host=$1
  shift
  eval "$*"
)

sudo() {
  if [ "$1" = -u ]; then shift 2; fi
  "$@"
}

apt-get() { mkdir -p etc/highwater var/lib/highwater/data var/log/highwater; }

# install also binds the listeners to the host's address, because all hosts use the same ports.
install() { sed "s,://:,://$host:,g" > "${!#}"; }

# systemctl leaves the start to the test, which owns the processes.
systemctl() {
  if [ "$1" = start ]; then touch started; fi
}
