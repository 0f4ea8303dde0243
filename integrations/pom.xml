<?xml version="1.0" encoding="UTF-8"?>
<!-- Builds the Java libraries together, because the starter needs the manager. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>raftcached</groupId>
  <artifactId>integrations</artifactId>
  <version>0</version>
  <packaging>pom</packaging>
  <modules>
    <module>tomcat</module>
    <module>spring-boot</module>
  </modules>
</project>
