# A script writes a password file into the user's home.
services:
  cache:
    image: memcached:alpine
    ports: ["127.0.0.1::11211"]
    environment:
      MEMCACHED_SASL_PWDB: /home/memcache/users
      SASL_CONF_PATH: /home/memcache/sasl.conf
      PASSWORD: sesame
    command:
      - sh
      - -euc
      - |
        printf 'shop@%s:%s\n' "$$HOSTNAME" "$$PASSWORD" > "$$MEMCACHED_SASL_PWDB"
        printf 'mech_list: plain\n' > "$$SASL_CONF_PATH"
        exec memcached -S -m 80
