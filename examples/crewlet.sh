#!/bin/sh
# /usr/local/bin/crewlet, beside crewlet.service. For root, it runs the command as the node's user,
# in the company's folder. Other users, such as the node's handlers, get the plain command.
[ "$(id -u)" = 0 ] || exec /opt/crewlet/bin/crewlet "$@"
cd /srv/crewlet || exit 1
export CREWLET_DATA=/var/lib/crewlet
PATH=$PATH:/usr/sbin:/sbin  # cron's lacks runuser
exec runuser -u crewlet -- /opt/crewlet/bin/crewlet "$@"
