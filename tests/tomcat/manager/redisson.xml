<?xml version="1.0" encoding="UTF-8"?>
<!-- The jars of Redisson's session manager. -Dmajor gives the version of Tomcat. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>raftcached.tests</groupId>
  <artifactId>redisson</artifactId>
  <version>0</version>
  <dependencies>
    <dependency>
      <groupId>org.redisson</groupId>
      <artifactId>redisson-tomcat-${major}</artifactId>
      <version>3.52.0</version>
    </dependency>
  </dependencies>
</project>
