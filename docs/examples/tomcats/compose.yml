# A shop on two Tomcats that share their sessions: a balancer without affinity, an agent for each
# Tomcat, and three nodes. In this folder:
#
#   docker compose up -d
#   open http://127.0.0.1:8080          log in, and fill the cart
#   docker compose kill tomcat1 n1      the login and the cart stay
#   docker compose start tomcat1 n1
#   docker compose down --volumes

x-confined: &confined
  # Nobody else's image of the same name is used.
  pull_policy: never
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *confined
  image: raftcached
  environment:
    RAFTCACHED_JOIN: n1:21211,n2:21211,n3:21211
    RAFTCACHED_DATA_DIR: /data
    # Nobody else is on this file's network. Across machines, use RAFTCACHED_SECRET_FILE.
    RAFTCACHED_INSECURE_PEERS: "true"

x-shop: &shop
  <<: *confined
  image: raftcached-tomcats

# Only n1 and tomcat1 build the images, because Compose fails to build one image twice at once.
services:
  n1:
    <<: *node
    build: ../../..
    command: server --name n1 --peer-listen n1:21211
    volumes: ["n1:/data"]
  n2:
    <<: *node
    depends_on: [n1]
    command: server --name n2 --peer-listen n2:21211
    volumes: ["n2:/data"]
  n3:
    <<: *node
    depends_on: [n1]
    command: server --name n3 --peer-listen n3:21211
    volumes: ["n3:/data"]

  agent1: &agent
    <<: *confined
    image: raftcached
    depends_on: [n1]
    command: agent --cluster n1:21211,n2:21211,n3:21211
    environment:
      # For the status of the nodes on the page. Callers from other containers can only read.
      RAFTCACHED_ADMIN_LISTEN: 0.0.0.0:31211
  agent2: *agent

  tomcat1:
    <<: *shop
    build:
      context: ../../..
      dockerfile: docs/examples/tomcats/Dockerfile
    hostname: tomcat1
    environment:
      CATALINA_OPTS: -Dagent=agent1:11211
  tomcat2:
    <<: *shop
    depends_on: [tomcat1]
    hostname: tomcat2
    environment:
      CATALINA_OPTS: -Dagent=agent2:11211

  balancer:
    <<: *shop
    depends_on: [tomcat1, tomcat2, agent1, agent2]
    command: haproxy -W -f /etc/haproxy/haproxy.cfg
    ports:
      - "127.0.0.1:${RAFTCACHED_SHOP_PORT:-8080}:8080"

volumes:
  n1:
  n2:
  n3:
